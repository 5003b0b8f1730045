-- take.lua: read new tasks, as many as the group's concurrency limit permits, or fewer if they are large.
--
-- KEYS[1]  stream                                  ARGV[1]  group
-- KEYS[2]  consumers that have reserved a permit,  ARGV[2]  consumer
--          scored by the reservation's expiry      ARGV[3]  limit: how many tasks the group may have at once
--                                                  ARGV[4]  maximum number of tasks to read
--                                                  ARGV[5]  how long to reserve a permit if there is no task, in milliseconds
--                                                  ARGV[6]  longest reservation of any consumer, in milliseconds
--
-- Returns {0, {}}     the limit is reached
--         {1, tasks}  tasks is a list of {id, 1, fields}. If it is empty, a permit is reserved for ARGV[5] milliseconds, during
--                     which the consumer may wait for one task
--
-- A permit is the right to have one task. Each pending entry of the group counts as one permit in use. So permits survive
-- crashes, and move with a task when another consumer takes it over.
--
-- Not retry-safe: if the reply is lost, the caller owns the entries without knowing, and must recover them with reclaim.lua.
local now, waiting = milliseconds(), 0
local waits = redis.call('ZRANGE', KEYS[2], 0, -1, 'WITHSCORES')
for i = 1, #waits, 2 do
  local left = waits[i + 1] - now
  -- Remove the caller's own reservation, expired ones, and those that last too long because the clock was set back.
  if waits[i] == ARGV[2] or left <= 0 or left > tonumber(ARGV[6]) then
    redis.call('ZREM', KEYS[2], waits[i])
  else
    waiting = waiting + 1
  end
end
local free = ARGV[3] - redis.call('XPENDING', KEYS[1], ARGV[1])[1] - waiting
if free <= 0 then
  return {0, {}}
end
-- The next tasks may be large, so each command reads only a few. Reading them one at a time would cost a tenth of the throughput.
local tasks, wanted = {}, math.min(free, tonumber(ARGV[4]))
repeat
  local count = math.min(wanted - #tasks, 5)
  local read = redis.call('XREADGROUP', 'GROUP', ARGV[1], ARGV[2], 'COUNT', count, 'STREAMS', KEYS[1], '>')
  local entries = read and read[1][2] or {}
  for _, entry in ipairs(entries) do
    tasks[#tasks + 1] = {entry[1], 1, entry[2]}
    charge(size(entry[2]))
  end
until #entries < count or #tasks == wanted or copied_bytes >= MAX_COPY_BYTES
if #tasks == 0 then
  redis.call('ZADD', KEYS[2], now + ARGV[5], ARGV[2])
end
return {1, tasks}
