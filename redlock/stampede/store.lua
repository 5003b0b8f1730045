-- store.lua: store a loaded value if the loader still has the claim (the key that names the current loader), and notify the
-- waiters.
--
-- KEYS[1]  value                     ARGV[1]  claim id
-- KEYS[2]  claim                     ARGV[2]  the framed value
-- KEYS[3]  the last load's error     ARGV[3]  TTL of the value in milliseconds, 0 to delete
--                                             the stored one, or -1 to leave it
--                                    ARGV[4]  channel
--                                    ARGV[5]  message
--
-- Returns 1     stored, or only announced if the TTL is 0 or -1
--         text  stored, but PUBLISH has failed with this error
--         0     refused: the claim has expired, was deleted, or belongs to a later load
--
-- Retry-safe: a retry finds that the stored value has the same mark (the load's ID) as ARGV[2], and returns 1. If the ACL
-- forbids PUBLISH, the value is still stored, and waiters find it when they poll.
if redis.call('GET', KEYS[2]) ~= ARGV[1] then
  if ARGV[3] ~= '0' and redis.call('GETRANGE', KEYS[1], 2, 9) == string.sub(ARGV[2], 3, 10) then
    return 1
  end
  return 0
end
-- Redis does not roll back a failed script. If the ACL forbids DEL, provoke that error before anything is written. Servers
-- before Redis 7 have no acl_check_cmd.
if redis.acl_check_cmd and not redis.acl_check_cmd('DEL', KEYS[2], KEYS[3]) then
  return redis.call('DEL', KEYS[2], KEYS[3])
end
if ARGV[3] == '0' then
  redis.call('DEL', KEYS[1])
elseif ARGV[3] ~= '-1' then
  redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
end
redis.call('DEL', KEYS[2], KEYS[3])
local published = redis.pcall('PUBLISH', ARGV[4], ARGV[5])
return type(published) == 'table' and published.err or 1
