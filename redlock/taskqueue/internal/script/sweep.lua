-- sweep.lua: check up to a hundred FIFOs of ordering keys, and advance those whose first task is gone although no script has
-- ended it. That happens after a plain XACK or XDEL, after a group was destroyed, or with workers of an earlier version. See
-- order.lua.
--
-- KEYS[1]  stream                        ARGV[1]  cursor: '', or next from the previous call
-- KEYS[2], KEYS[3]  see index.lua        ARGV[2]  1 if tasks wait for their ordering key, otherwise 0
--
-- Returns {next, lost}  next is the cursor for the next call, '' at the end. lost is 1 if the index must be rebuilt with
--                       reindex.lua, and otherwise 0
--
-- Retry-safe.
local function is_gone(turn, location)
  if score_of(location) then
    -- For most tasks, the FIFO position is the time of publication, by which find_delayed searches. If that search is
    -- inconclusive, the task counts as present, and is checked again after its due time.
    return find_delayed(score_of(location), 'turn', turn, tonumber(sub(turn, -16))) == nil
  end
  local _, owner = fifo_of(turn)
  for _, group in ipairs(readers_of(tasks, {'group', owner})) do
    if is_unfinished(group, location) then
      return false
    end
  end
  local fields = read_entry(tasks, location)
  charge(size(fields or {}))
  if fields and #groups_of(tasks) == 0 then
    return false
  elseif fields and not field(fields, 'group') then
    finished_entries[#finished_entries + 1] = location -- delete the entry, or a group created later would run it
  end
  return true
end

-- is_index_lost reports whether the task that has waited longest for its ordering key is missing from the index. No script
-- would ever admit such a task.
local function is_index_lost()
  local member, score = read_delayed('ZRANGEBYSCORE', '-inf', '(0', 'WITHSCORES', 'LIMIT', 0, 1)
  local turn = field(unpacked(member or '') or {}, 'turn') or ''
  local position = fifo_of(turn) and tonumber(sub(turn, -16))
  return position and tonumber(score) == tonumber(waiting_score(position)) and #members('[' .. turn, '[' .. turn, 1) == 0
end

open_index(KEYS[1])
local lost = ARGV[2] == '1' and is_index_lost()
copied_bytes = 0 -- one large task must not slow down every sweep
local from = ARGV[1] == '' and '(' .. AFTER_HOLDS or ARGV[1]
for _ = 1, 100 do
  local first = members(from, '+', 1)[1]
  if not first then
    from = ''
    break
  end
  local fifo = fifo_of(first)
  if sub(first, 1, #CURSORS) == CURSORS then -- an earlier version leaves the cursors behind when it empties a shared FIFO
    local shared = fifo_of(sub(first, #CURSORS + 1)) or sub(first, #CURSORS + 1)
    for _, cursor in pairs(last_member(shared) and {} or cursors_of(shared)) do
      removals[cursor.member] = true
    end
    fifo = CURSORS .. shared
  elseif fifo then
    if not prepared then
      redis.call('XDEL', tasks, '0-0') -- deletes nothing; fails early if the user lacks the permission
      prepare_index(tasks, {'turn', first})
    end
    advance(fifo, is_gone)
  end
  from = '(' .. (fifo or first) .. ':'
  if copied_bytes >= MAX_COPY_BYTES then
    break
  end
end
commit()
return {from, lost and 1 or 0}
