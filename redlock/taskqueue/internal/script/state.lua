-- state.lua: read the state that all consumers of a queue share.
--
-- KEYS[1]  exists while the queue is paused
-- KEYS[2]  mover key: exists while a consumer moves delayed tasks
-- KEYS[3]  search key: exists until the next search for tasks of dead consumers is due
--
-- ARGV[1]  maximum TTL of the mover key in milliseconds
-- ARGV[2]  maximum TTL of the search key in milliseconds
-- ARGV[3]  1 to check the TTL of the mover key, because the server's clock may have been set back
--
-- Returns {paused, has_mover, search_ttl, now}  paused and has_mover are 1 or 0. search_ttl is the remaining TTL of the search
--                                               key, and now the server's Unix time, both in milliseconds
--
-- Redis stores expiry as a wall-clock time. So after the clock was set back, a key has a longer TTL than it was given. The
-- script deletes a key whose TTL exceeds its maximum, because the consumer that would overwrite the key may have exited.
--
-- Retry-safe.
local now = milliseconds()
-- EXISTS counts a repeated key each time, so the result is a bit mask: 1 for KEYS[1], 2 for KEYS[2], 4 for KEYS[3].
local exist = redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[2], KEYS[3], KEYS[3], KEYS[3], KEYS[3])
local function checked_ttl(key, longest)
  local ttl = redis.call('PTTL', key)
  if ttl > tonumber(longest) then
    redis.call('DEL', key)
    return 0
  end
  return math.max(ttl + 1, 0) -- a key still exists in the millisecond in which its TTL is 0
end
local has_mover, search_ttl = math.floor(exist / 2) % 2, 0
if has_mover == 1 and ARGV[3] == '1' then
  has_mover = math.min(checked_ttl(KEYS[2], ARGV[1]), 1)
end
if exist >= 4 then
  search_ttl = checked_ttl(KEYS[3], ARGV[2])
end
return {exist % 2, has_mover, search_ttl, now}
