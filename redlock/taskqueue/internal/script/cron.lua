-- cron.lua: add the task for one tick of a schedule, unless it was added before or is not yet due by this server's clock.
--
-- KEYS[1]  newest fencing token              ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  hash of last ticks, by schedule   ARGV[2]  name of the schedule
-- KEYS[3]  stream                            ARGV[3]  tick in Unix milliseconds, or '' to add nothing and read the last tick
--                                            ARGV[4...]  with a tick: names and values of the entry's fields
--                                            ARGV[4]  without a tick, optional: a last tick to discard, because the server's
--                                                     clock was ahead when it was stored
--                                            ARGV[5]  without a tick, optional: the last tick to store if there is none
--
-- Returns {missing, last, now}  missing is 1 if no last tick was stored, and otherwise 0. last is the last tick after this call; for a
--                               new schedule, or if the last tick was discarded, it equals now. now is the server's time
--         {-1, newest}          the caller's token is outdated
--
-- A leader reads the last tick before it adds one. So if a call with a tick finds none, the server has lost its data, and the
-- schedule is not new.
--
-- Retry-safe: only a tick after the last one is added.
local now = milliseconds()
local last = tonumber(redis.call('HGET', KEYS[2], ARGV[2]) or nil)
local tick, missing = tonumber(ARGV[3]), last and 0 or 1
if not last or ARGV[3] == '' and last == tonumber(ARGV[4] or nil) then
  last = tick and tick - 1 or tonumber(ARGV[5] or nil) or now
  redis.call('HSET', KEYS[2], ARGV[2], string.format('%.0f', last))
end
if not tick or tick <= last or tick > now then
  return {missing, last, now}
end
redis.call('HSET', KEYS[2], ARGV[2], string.format('%.0f', last)) -- changes nothing; fails early if the server rejects HSET
local fields = {'published_us', string.format('%016.0f', microseconds())} -- the task's id does not tell when it was published
for i = 4, #ARGV do
  fields[i - 1] = ARGV[i]
end
redis.call('XADD', KEYS[3], '*', unpack(fields)) -- before HSET: if XADD fails, the tick can still be added later
redis.call('HSET', KEYS[2], ARGV[2], ARGV[3])
return {missing, tick, now}
