-- schedules.lua: record the schedules of a new leader. A schedule that is new, has changed, or was absent under the previous
-- leader starts now, without catching up on missed ticks.
--
-- KEYS[1]  newest fencing token              ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  hash of last ticks, by schedule   ARGV[2...]  for each schedule: name, digest of its ticks
-- KEYS[3]  hash of known schedules
--
-- A schedule continues if the previous leader had it with the same digest. So KEYS[3] maps each name to 'TOKEN DIGEST', with
-- the token of the last leader that had the schedule, and maps the empty name to the tokens of the last two leaders. Earlier
-- versions do not write this key. The first leader that writes it has nothing to compare with, and lets all schedules
-- continue.
--
-- Returns {now, discarded...}  the server's time, and for each schedule: 0 if it continues or is new, -1 if it has changed, and its
--                              discarded last tick if the previous leader did not have it
--         {-1, newest}         the caller's token is outdated
--
-- Retry-safe: a repeated call returns 0 for each schedule.
local token, now = ARGV[1], milliseconds()
local reply = {now}
local newest, previous = string.match(redis.call('HGET', KEYS[3], '') or '', '^(%d+) (%d*)$')
if newest ~= token then
  previous = newest or ''
  redis.call('HSET', KEYS[3], '', token .. ' ' .. previous)
end
for i = 2, #ARGV, 2 do
  local name, digest = ARGV[i], ARGV[i + 1]
  local known, discarded = redis.call('HGET', KEYS[3], name), 0
  if known ~= token .. ' ' .. digest then
    if known and known ~= previous .. ' ' .. digest or not known and previous ~= '' then
      discarded = tonumber(redis.call('HGET', KEYS[2], name) or nil) or 0
      if now > discarded then
        redis.call('HSET', KEYS[2], name, string.format('%.0f', now))
      end
      if known and string.match(known, ' (.*)$') ~= digest then
        discarded = -1
      end
    end
    redis.call('HSET', KEYS[3], name, token .. ' ' .. digest)
  end
  reply[#reply + 1] = discarded
end
return reply
