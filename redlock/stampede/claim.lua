-- claim.lua: claim the right to load a missing or stale value, and announce that the load begins.
--
-- KEYS[1]  value                     ARGV[1]  claim id, "<token>-<nonce>-<TTL in milliseconds>", unique per claim
-- KEYS[2]  claim                     ARGV[2]  mark of the value that the caller has seen: '' for none,
-- KEYS[3]  the last load's error              '*' to load even if a value is stored
--                                    ARGV[3]  TTL of the claim in milliseconds
--                                    ARGV[4]  channel
--                                    ARGV[5]  message
--
-- Returns {1, mark}     the caller has the claim until its TTL runs out, and loads; mark is that of the stored value, or ''
--         {0, v, pttl}  a value that the caller has not seen was stored meanwhile
--         {2, text}     a recent load failed, and new loads are still blocked
--         {-2, pttl}    another caller has the claim for pttl more milliseconds
--
-- A claim is not replaced before it expires, whatever its token: its loader may use another lock, or may have lost the lock.
--
-- Retry-safe: a retry with the same id restarts the TTL. A claim without a TTL is not from this package, and is replaced.

-- ttl returns the remaining TTL of a key, or 0 if it exceeds set, the TTL with which the key was written. That happens when
-- the server's clock was set back, and for a claim that has yielded. Claims and errors contain their original TTL; for those
-- written by older versions, set is nil.
local function ttl(key, set)
  local left = redis.call('PTTL', key)
  return set and left > tonumber(set) and 0 or left
end

local mark = redis.call('GETRANGE', KEYS[1], 2, 9)
if ARGV[2] ~= '*' and mark ~= '' and mark ~= ARGV[2] then
  return {0, redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1])}
end
local failed = ARGV[2] ~= '*' and redis.call('GET', KEYS[3])
if failed and ttl(KEYS[3], string.match(failed, 'next load after (%d+) ms%)$')) ~= 0 then
  return {2, failed}
end

local current = redis.call('GET', KEYS[2])
if current and current ~= ARGV[1] then
  local left = ttl(KEYS[2], string.match(current, '%-%x+%-(%d+)$'))
  if left > 0 then
    return {-2, left}
  end
end
redis.call('SET', KEYS[2], ARGV[1], 'PX', ARGV[3])
redis.pcall('PUBLISH', ARGV[4], ARGV[5])
return {1, mark}
