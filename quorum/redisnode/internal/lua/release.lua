-- release.lua: release a lock by compare-and-delete, as in the Redlock algorithm: DEL the key only if it holds the value.
--
-- Kind       release
-- Key        the lock key
-- Arguments  value; ttl: 0 to delete the key now, or the milliseconds from now for which to keep it
-- Options    t  with a ttl of 0: wake the longest waiter. This happens even if the key is missing or holds another value,
--               because the caller may have held the lock without this server, and the other value may be a leftover
--            w  with t: if the key was deleted, add the caller's waiter to the wait queue afterwards
-- Replies    AS_REQUESTED or 0 if the key was deleted; ttl if it is kept; FREE if it did not exist; {0, 1} and {FREE, 1}
--            if other clients wait; {pttl, holder} if the key holds another value
--
-- A retry finds nothing to delete, or keeps the key for ttl from the time of the retry.
-- See dispatch.lua for the variables and the encoding.

--@section fast-path
if kind == 'release' and ttl == '0' then
  applied = try('GET', key) == value and try('DEL', key) == 1
  asRequested = applied and not waiter
end

--@section general-path
if kind == 'release' then
  local keepFor, reply = tonumber(ttl), 0
  local holder = applied and value or call('GET', key)
  if holder ~= value then
    reply = notHeld(key, holder)
  elseif keepFor > 0 then
    call('PEXPIRE', key, ttl)
    reply = keepFor
  elseif not applied then
    call('DEL', key)
  end
  if keepFor > 0 or not op.announce then
    return reply
  end
  local othersWait = waitQueue('wake', key, op.waiter)
  if op.waiter and reply == 0 then
    waitQueue('join', key, op.waiter, op.waited)
  end
  return type(reply) == 'table' and reply or held(reply, othersWait)
end

--@section release-in-bulk
-- Several plain releases at the start of a batch take one MGET and one DEL, provided that every key holds its value and no
-- client waits. MGET is optional: acl_check_cmd returns false if the user may not run it, and fails if it is disabled.
if leadingReleases - COUNT_ZERO > 1 and redis.acl_check_cmd then
  local exists, allowed = pcall(redis.acl_check_cmd, 'MGET', keys[1])
  waitingFlag = try('EXISTS', WAITING_KEY)
  if exists and allowed and waitingFlag == 0 then
    local n = leadingReleases - COUNT_ZERO
    local holders, seen, allHeld = try('MGET', unpack(keys, 1, n)), {}, true
    for i = 1, n do
      allHeld = allHeld and holders[i] == args[i + 1] and not seen[keys[i]]
      seen[keys[i]] = true
    end
    if allHeld and try('DEL', unpack(keys, 1, n)) == n then
      firstPending = n + 1
    end
  end
end
