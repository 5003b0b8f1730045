-- promote.lua: move delayed tasks that are due to the stream, the earliest first. Tasks that wait for their ordering key
-- have negative scores and are not moved; see order.lua.
--
-- KEYS[1]  newest fencing token    ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  delayed tasks           ARGV[2]  maximum number of tasks to move
-- KEYS[3]  stream
-- KEYS[4]  stream of dead letters, for members that cannot be decoded
-- KEYS[5], KEYS[6]  see index.lua
--
-- Returns {n, wait}     n tasks were moved. The next task is due in wait milliseconds, or wait is -1 if there is none.
--                       wait is 0 if due tasks remain, for example because the call returned early after large tasks
--         {-1, newest}  the caller's token is outdated
--
-- Retry-safe: a moved task is no longer among the delayed tasks.
-- This ZREM changes nothing, but fails early if the user lacks the permission. Failing after a task was added would make
-- every call add that task again.
redis.call('ZREM', KEYS[2], 'nothing')
local now = milliseconds()
local moved = 0
while moved < tonumber(ARGV[2]) and copied_bytes < MAX_COPY_BYTES do
  local member, score = unpack(redis.call('ZRANGEBYSCORE', KEYS[2], 0, now, 'WITHSCORES', 'LIMIT', 0, 1))
  if not member then
    break
  end
  local fields = unpacked(member)
  if fields and #fields > 0 and #fields % 2 == 0 then
    leave(KEYS[3], fields, location_at(score), '')
    enter(KEYS[3], without_missing_group(KEYS[3], without(fields, 'delay')))
    commit()
  else
    redis.call('XADD', KEYS[4], '*', 'payload', member, 'reason', 'decode', 'origin_stream', KEYS[2])
  end
  redis.call('ZREM', KEYS[2], member)
  moved = moved + 1
  charge(#member)
end
local head = redis.call('ZRANGEBYSCORE', KEYS[2], 0, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)
local wait = -1
if head[2] then
  wait = math.max(0, math.ceil(head[2] - now))
end
return {moved, wait}
