-- prolong.lua: restart a quarantine that is running. A server that is open for votes stays open. A client calls this script
-- after term.lua, which has closed the server if its term is new. It is a script of its own, not part of the batch script.
--
-- KEYS[1]  redlock:{tag}:meta; guard.lua describes its fields
--
-- Returns an empty list.
local run, open = unpack(redis.call('HMGET', KEYS[1], 'run', 'open'))
if run and open ~= run then
  local now = redis.call('TIME')
  redis.call('HSET', KEYS[1], 'born', string.format('%.0f', now[1] * 1000000 + now[2]))
end
return {}
