-- stale.lua: examine up to 500 holds (reservations of uniqueness keys), and list those whose task has moved or ended; see
-- unique.lua.
--
-- KEYS[1]  stream                        ARGV[1]  cursor: '', or next from the previous call
-- KEYS[2], KEYS[3]  see index.lua
--
-- Returns {next, holds...}  next is the cursor for the next call, '' at the end. holds are the stale holds
--
-- Read-only.
open_index(KEYS[1])
local reply = {''}
local page = members(ARGV[1] == '' and '[' .. HOLDS or ARGV[1], '(' .. AFTER_HOLDS, 500)
for i, hold in ipairs(page) do
  if not held_task(hold) then
    reply[#reply + 1] = hold
  end
  if i == 500 or copied_bytes >= MAX_COPY_BYTES then
    reply[1] = '(' .. hold
    break
  end
end
return reply
