-- acquire.lua: take a lock with SET key value NX PX ttl, as in the Redlock algorithm.
--
-- Kinds      acquire, and heal, which stores the value of an existing lease on a server that lacks it. heal is not a new
--            grant, so it has no waiter and no token.
-- Key        the lock key
-- Arguments  value; ttl in milliseconds, positive; limit
-- Options    w  join the key's wait queue if the key is taken, and leave the queue on success
--            t  with w: announce the new holder to the remaining waiters
--            n  return a fencing token. If no token can be issued, the operation fails and leaves the key unchanged
--            g  refuse in quarantine (also i)
-- Replies    AS_REQUESTED, ms, {ms, 1} or {ms, 0|1, token} if the key holds the value; {pttl, holder} if it holds another
--            value; LATE; the refusals of quarantine.lua
--
-- A retry finds its own value, extends the TTL as extend.lua does, and returns the same token unless the counter is gone.
-- See dispatch.lua for the variables and the encoding.

--@section fast-path
if kind == 'acquire' or kind == 'heal' then
  -- With GET, SET returns the previous value, so no holder means that the lock is ours. setAndGet is defined below.
  local holder = setAndGet('SET', key, value, 'NX', 'PX', ttl, 'GET')
  if not holder then
    applied = true
    --@insert issue-hint-as-token
    asRequested = token or not hint
  elseif type(holder) == 'string' then -- a table is an error, which the general path reports
    applied = false
    local msLeft = not waiter and holder ~= value and try('PTTL', key)
    reply = type(msLeft) == 'number' and {msLeft, holder}
  end
end

--@section general-path
if kind == 'acquire' or kind == 'heal' then
  local msLeft = tonumber(ttl)
  if applied or applied == nil and call('SET', key, value, 'NX', 'PX', ttl) then
    if op.hint and not token then
      local ok, issued = pcall(issueToken, key, op.hint)
      if not ok then
        call('DEL', key)
        error(issued, 0)
      end
      token = issued
    end
  else
    local holder = call('GET', key)
    if holder ~= value then
      if holder and op.waiter and kind == 'acquire' then
        waitQueue('join', key, op.waiter, op.waited, holder == SHARED_VALUE)
      end
      return notHeld(key, holder)
    end
    -- The key holds the caller's value already, so this is a retry.
    token = op.hint and issueToken(key, op.hint, true)
    msLeft = extendTTL(key, ttl)
  end
  return held(msLeft, op.waiter and waitQueue('leave', key, op.waiter, op.announce), token)
end

--@section setup
-- setAndGet runs SET with the GET option, which returns the previous value. Before Redis 7, SET does not accept both NX
-- and GET, so two commands emulate the forms "SET key value NX PX ttl GET" and "SET key value PX ttl GET".
local setAndGet = try
if not redis.acl_check_cmd then -- this function was added in Redis 7
  setAndGet = function(_, key, value, option, second, third)
    if option == 'NX' then
      local found = try('SET', key, value, 'NX', 'PX', third) or try('GET', key)
      return not found.ok and found
    end
    local before = try('GET', key)
    if type(before) == 'table' then
      return before
    end
    local stored = try('SET', key, value, 'PX', second)
    return not stored.ok and stored or before
  end
end
