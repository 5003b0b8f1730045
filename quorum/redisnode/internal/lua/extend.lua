-- extend.lua: renew a lock, as in the Redlock algorithm: PEXPIRE the key only if it holds the value.
--
-- Kind       extend
-- Key        the lock key
-- Arguments  value; ttl in milliseconds, positive
-- Replies    AS_REQUESTED or ms if the key holds the value; FREE if it does not exist; {pttl, holder} if it holds another
--            value
--
-- extend never creates a key and never shortens a TTL, so a retry is harmless. A key whose TTL was removed by another
-- client stays without one: only release and handover set a TTL again.
-- See dispatch.lua for the variables and the encoding.

--@section fast-path
if kind == 'extend' and try('GET', key) == value then
  local msLeft = try('PTTL', key)
  asRequested = type(msLeft) == 'number' and msLeft >= 0 and msLeft < tonumber(ttl) and try('PEXPIRE', key, ttl) == 1
end

--@section general-path
if kind == 'extend' then
  local holder = call('GET', key)
  if holder ~= value then
    return notHeld(key, holder)
  end
  return extendTTL(key, ttl)
end

--@section general-helpers
-- extendTTL raises the key's TTL to at least ttl milliseconds. It returns the resulting TTL, or -1 if the key has none.
local function extendTTL(key, ttl)
  local msLeft, wanted = call('PTTL', key), tonumber(ttl)
  if msLeft >= 0 and msLeft < wanted then
    call('PEXPIRE', key, ttl)
    return wanted
  end
  return msLeft
end
