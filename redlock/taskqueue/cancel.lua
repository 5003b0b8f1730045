-- cancel.lua: cancel a task, wherever it is.
--
-- KEYS[1]  the newest token        ARGV[1]  token
-- KEYS[2]  stream                  ARGV[2]  name of the consumer that gets cancelled tasks
-- KEYS[3]  delayed tasks, sorted   ARGV[3]  id of the task's entry, '' if it is delayed
--                                  ARGV[4]  the delayed task
--
-- Returns {0}  it is not there: done, or moved
--         {1}  deleted; no consumer had it
--         {2}  a consumer has it. Its attempt is lost, and nobody can take the task over, as the entry is deleted. It stays
--              pending, until that consumer confirms it, or others notice that it is dead
--         {-1, newest}
--
-- Retry-safe: a repeat returns {0}.
local stream, id = KEYS[2], ARGV[3]
local fields, found
redis.call('XDEL', stream, '0-0') -- fails if the user may not
groups_of(stream) -- so does this
if id == '' then
  fields, found = unpacked(ARGV[4]) or {}, redis.call('ZREM', KEYS[3], ARGV[4])
else
  fields = body(stream, id)
  if not fields then
    return {0}
  end
  for _, each in ipairs(groups_of(stream)) do
    if (field(fields, 'group') or each[2]) == each[2] then
      local pending, state = redis.call('XPENDING', stream, each[2], id, id, 1)[1], 0
      if pending then
        redis.call('XCLAIM', stream, each[2], ARGV[2], 0, id, 'RETRYCOUNT', pending[4], 'JUSTID')
        state = 2
      elseif less(each[8], id) then
        state = 1 -- nobody has read it
      end
      found = math.max(found or 0, state)
    end
  end
  redis.call('XDEL', stream, id)
end
local turn = field(fields, 'turn')
if turn and line_of(turn) then
  follow(stream, line_of(turn))
end
return {found or 1}
