-- renew.lua: extend a claim, the key that names the current loader, while its load is running.
--
-- KEYS[1]  claim     ARGV[1]  claim id
--                    ARGV[2]  TTL in milliseconds
--                    ARGV[3]  the claim's id from now on, usually the same
--
-- Returns 1  the caller has the claim for the TTL from now
--         0  the claim has expired, was deleted, or belongs to a later load
--
-- Retry-safe: a retry restarts the TTL.
local current = redis.call('GET', KEYS[1])
if current == ARGV[3] then
  return redis.call('PEXPIRE', KEYS[1], ARGV[2]) -- unlike SET, this works on a server that is out of memory
elseif current ~= ARGV[1] then
  return 0
end
redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[2])
return 1
