-- shared.lua: shared leases, the read side of a read-write lock.
--
-- While anybody reads, the lock key holds SHARED_VALUE, which excludes every client that acquires with SET NX. The readers
-- are kept in a set beside the key, and the key expires with the last of them.
--
-- Kinds      shared-acquire, shared-heal, shared-extend, shared-release and shared-inspect. They act like the kinds without
--            the prefix, on one reader instead of the whole key
-- Key        the lock key
-- Arguments  value, of the reader; ttl and limit, as for the kinds without the prefix
-- Options    w  shared-acquire: join the key's wait queue if refused, and leave the queue on success
--            t  shared-release: wake waiters, unless other readers remain
--            g  refuse in quarantine (also i). Joining other readers is a vote too: stale data may hide a writer
-- Replies    AS_REQUESTED, ms or {ms, 1} if the value is a reader, with that reader's own TTL; FREE if it is not, whoever
--            else reads; {pttl, holder} if the key holds another value; {pttl, SHARED_VALUE} if a grant is refused
--            because a writer has priority (priority.lua) or the set is missing; LATE; the refusals of
--            quarantine.lua
--
-- Keys, after PREFIX:
--   readers:<key>  sorted set of the readers' values, scored by the last millisecond in which each is valid
--
-- The set counts only while the key holds SHARED_VALUE. A forced release deletes the key alone, so creating the key clears
-- the set. If the set alone is missing, unknown readers may rely on the key, which is then left to expire. An error on the
-- set fails the operation.
-- See dispatch.lua for the variables and the encoding.

local SHARED_VALUE = 'shared'
local READERS_PREFIX = PREFIX .. 'readers:'
-- Each grant removes up to MAX_PRUNED_READERS expired readers, which bounds both the set and the cost of a grant.
local MAX_PRUNED_READERS = 16

--@section fast-path
-- The usual outcomes are a reader that finds the lock unused, and the release of the only reader.
if kind == 'shared-acquire' then
  local readers = READERS_PREFIX .. key
  if not waiter and try('EXISTS', key, readers, UNTIL_PREFIX .. key) == 0 and try('SET', key, SHARED_VALUE, 'PX', ttl).ok then
    local expiry = string.format('%d', result[1] * 1000 + math.floor(result[2] / 1000) + ttl)
    asRequested = try('ZADD', readers, expiry, value) == 1 and try('PEXPIRE', readers, ttl) == 1
    if not asRequested then
      try('DEL', key) -- the general path starts over, and reports the error
    end
  end
elseif kind == 'shared-release' and ttl == '0' and try('GET', key) == SHARED_VALUE then
  local readers = READERS_PREFIX .. key
  local members = try('ZRANGE', readers, '0', '1')
  applied = #members == 1 and members[1] == value and try('DEL', key, readers) == 2
  asRequested = applied
end

--@section general-path
if string.sub(kind, 1, 7) == 'shared-' then
  local action, readers, nowMs = string.sub(kind, 8), READERS_PREFIX .. key, math.floor(micros / 1000)
  local holder, msLeft = call('GET', key), nil -- msLeft is nil unless the value is a reader that has not expired
  if holder == SHARED_VALUE then
    local expiry = tonumber(call('ZSCORE', readers, value) or nil)
    msLeft = expiry and expiry >= nowMs and expiry - nowMs or nil
  end

  -- lastReaderLeft returns the milliseconds until the last reader expires, or nil if the set is empty.
  local function lastReaderLeft()
    local expiry = call('ZRANGE', readers, '-1', '-1', 'WITHSCORES')[2]
    return expiry and expiry - nowMs
  end

  -- expireIn sets the TTL of the key and then of the set, so that the set never expires first.
  local function expireIn(ms)
    ms = string.format('%d', math.max(ms, 1))
    call('SET', key, SHARED_VALUE, 'PX', ms)
    call('PEXPIRE', readers, ms)
  end

  -- keepFor makes the value a reader for ms from now.
  local function keepFor(ms)
    if msLeft then
      -- A server at its maxmemory allows ZADD and SET only after a script's first write. This write changes nothing.
      call('ZREM', readers, '')
    end
    call('ZADD', readers, string.format('%d', nowMs + ms), value)
    expireIn(holder and lastReaderLeft() or ms)
    return ms
  end

  if action == 'release' then
    if applied then
      msLeft = 0 -- the fast path has deleted the key, and only the waiters remain to be woken
    elseif msLeft and ttl ~= '0' then
      return keepFor(tonumber(ttl))
    elseif msLeft then
      call('ZREM', readers, value)
      local othersLeft = lastReaderLeft()
      if othersLeft and othersLeft >= 0 then
        expireIn(othersLeft)
        return 0
      end
      call('DEL', key, readers)
    elseif holder == SHARED_VALUE then
      return FREE
    end
    local othersWait = op.announce and waitQueue('wake', key)
    return holder and not msLeft and notHeld(key, holder) or held(msLeft and 0 or FREE, othersWait)
  end

  local grants, refused = action == 'acquire' or action == 'heal', nil
  if holder and holder ~= SHARED_VALUE then
    refused = notHeld(key, holder)
  elseif action == 'inspect' or not msLeft and not grants then
    return msLeft or FREE
  elseif not msLeft then
    --@insert yield-to-writer
    if not refused and holder and call('EXISTS', readers) == 0 then
      refused = notHeld(key, holder)
    end
  end
  if refused then
    if op.waiter then
      waitQueue('join', key, op.waiter, op.waited)
    end
    return refused
  end

  if not holder and call('EXISTS', readers) == 1 then
    call('DEL', readers)
  end
  if not msLeft or msLeft < tonumber(ttl) then
    msLeft = keepFor(tonumber(ttl))
  end
  if holder and grants then
    local expired = call('ZRANGEBYSCORE', readers, '-inf', string.format('%d', nowMs - 1), 'LIMIT', 0, MAX_PRUNED_READERS)
    if #expired > 0 then
      call('ZREM', readers, unpack(expired))
    end
  end
  return held(msLeft, op.waiter and waitQueue('leave', key, op.waiter, false))
end
