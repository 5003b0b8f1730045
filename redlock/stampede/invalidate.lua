-- invalidate.lua: delete a value and the claim (the key that names the current loader), so that a load in progress cannot
-- bring the value back.
--
-- KEYS[1]  value                     ARGV[1]  channel
-- KEYS[2]  claim                     ARGV[2]  message
-- KEYS[3]  the last load's error
--
-- Returns 1, or the text of the error if only PUBLISH has failed.
--
-- Retry-safe: a retry finds fewer keys to delete.
redis.call('DEL', KEYS[1], KEYS[2], KEYS[3])
local published = redis.pcall('PUBLISH', ARGV[1], ARGV[2])
return type(published) == 'table' and published.err or 1
