-- handover.lua: pass a lock to its next holder by compare-and-set, so that the key is never free in between.
--
-- Kind       handover
-- Key        the lock key
-- Arguments  value, of the current holder; newValue, of the next holder; ttl in milliseconds, positive; limit
-- Options    w  remove the next holder's waiter from the key's wait queue
--            k  a takeover: keep the key's expiry if that is later, because the previous holder relies on it. This mirrors
--               rules.Lifetime
--            n  return a fencing token. If no token can be issued, the operation fails and leaves the key unchanged
--            g  refuse in quarantine (also i)
-- Replies    ms, {ms, 1} or {ms, 0|1, token} if the key holds newValue; FREE if it does not exist; {pttl, holder} if it
--            holds a third value; LATE; the refusals of quarantine.lua
--
-- A retry finds newValue, and then behaves like a retried acquire. There is no fast path.
-- See dispatch.lua for the variables and the encoding.

--@section general-path
if kind == 'handover' then
  local holder = call('GET', key)
  if holder ~= value and holder ~= op.newValue then
    return notHeld(key, holder)
  end
  local isRetry, msLeft = holder == op.newValue, tonumber(ttl)
  token = op.hint and issueToken(key, op.hint, isRetry)
  if isRetry then
    msLeft = extendTTL(key, ttl)
  else
    msLeft = op.keeps and math.max(msLeft, call('PTTL', key)) or msLeft
    call('SET', key, op.newValue, 'PX', string.format('%.0f', msLeft))
  end
  return held(msLeft, waitQueue('leave', key, op.waiter, false), token)
end
