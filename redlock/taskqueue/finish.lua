-- finish.lua: acknowledge entries, each only if the caller's attempt is still the latest.
--
-- KEYS[1]  stream    ARGV[1]  group
--                    ARGV[2]  consumer
--                    ARGV[3...]  entry id and delivery count, in turn
--
-- Returns a list with a code for each entry:
--          1  acknowledged, and deleted if no other group reads the stream
--          0  not pending any more, for example after an earlier call
--         -1  delivered again
--          5  cancelled
--
-- Retry-safe: a repeat returns 0 for what the first call has done.
local codes, mine = owned(KEYS[1], ARGV[1], ARGV[2])
if #mine > 0 then
  rehearse(KEYS[1], ARGV[1])
  settle(KEYS[1], ARGV[1], unpack(mine))
end
return codes
