-- put.lua: store a value and delete the claim (the key that names the current loader), so that a load in progress cannot
-- overwrite the value.
--
-- KEYS[1]  value                     ARGV[1]  the framed value
-- KEYS[2]  claim                     ARGV[2]  TTL of the value in milliseconds
-- KEYS[3]  the last load's error     ARGV[3]  channel
--                                    ARGV[4]  message
--
-- Returns 1, or the text of the error if only PUBLISH has failed.
--
-- Retry-safe: a retry stores the same value once more.
--
-- Redis does not roll back a failed script. If the ACL forbids DEL, provoke that error before anything is written. Servers
-- before Redis 7 have no acl_check_cmd.
if redis.acl_check_cmd and not redis.acl_check_cmd('DEL', KEYS[2], KEYS[3]) then
  return redis.call('DEL', KEYS[2], KEYS[3])
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
redis.call('DEL', KEYS[2], KEYS[3])
local published = redis.pcall('PUBLISH', ARGV[3], ARGV[4])
return type(published) == 'table' and published.err or 1
