-- inspect.lua: report who holds a lock, and for how long. It writes nothing and has no fast path.
--
-- Kind       inspect
-- Key        the lock key
-- Arguments  value, which may be empty
-- Options    g  refuse in quarantine (also i)
-- Replies    ms if the key holds the value; FREE if it does not exist; {pttl, holder} if it holds another value; the
--            refusals of quarantine.lua
--
-- See dispatch.lua for the variables and the encoding.

--@section general-path
if kind == 'inspect' then
  local holder = call('GET', key)
  if holder ~= value then
    return notHeld(key, holder)
  end
  return call('PTTL', key)
end
