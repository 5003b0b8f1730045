-- waiters.lua: keep a wait queue for each lock key, and notify waiters through Pub/Sub.
--
-- A waiter joins the queue when its acquire finds the key taken, and leaves the queue when it gets the key. A release wakes
-- the longest waiter. The queues are only an optimization, so an error here never fails an operation. A retried operation
-- may wake another waiter, renew an entry, or publish a message twice. priority.lua adds the rules for readers.
--
-- Arguments  waiter: an ID without spaces; waited: the microseconds that it has waited so far (option w)
-- Replies    none of its own; the operations report whether other clients wait
--
-- Keys, after PREFIX:
--   waiting        exists while any queue on this server may have entries. If it is missing, no queue is read
--   since:<key>    sorted set of waiters, scored by the microsecond at which they began to wait
--   until:<key>    sorted set of waiters, scored by the microsecond at which their entries expire; see also priority.lua
-- Channels, after PREFIX. The number is the first byte of a SHA1, modulo 64:
--   freed:<00-63>  selected by the ID of the receiving waiter
--   taken:<00-63>  selected by the lock key
-- Messages are "<type> <waiter> <key>":
--   f  on freed: the key was released, and the waiter should try to acquire it
--   b  on freed: a copy of f for the next waiter in the queue, which is the backup
--   t  on taken, or on freed if only the next waiter is notified: the waiter has acquired the key

local WAITING_KEY = PREFIX .. 'waiting'
local SINCE_PREFIX = PREFIX .. 'since:'
local UNTIL_PREFIX = PREFIX .. 'until:'
local FREED_PREFIX = 'redlock:freed:'
local TAKEN_PREFIX = 'redlock:taken:'
local CHANNEL_SHARDS = 64
-- A queue entry expires WAITER_TTL_MS after it was last renewed; see quorum.WaiterTTL.
local WAITER_TTL_MS = 3000
-- A waiter that renewed its entry within WAITER_GRACE_MS is assumed to be alive; see quorum.WaiterMoment.
local WAITER_GRACE_MS = 100
-- With more than MAX_BROADCAST waiters, a new holder is announced only to the next waiter. Otherwise the cost of each
-- acquire would grow with the length of the queue.
local MAX_BROADCAST = 16

--@section setup
-- waitingFlag caches the result of EXISTS WAITING_KEY. It is nil until it has been read.
local waitingFlag

--@section check-for-waiters
-- If the key has a wait queue or a reservation, the general path has to finish the operation: it updates both, and notifies
-- waiters. until:<key> exists in either case.
if asRequested and (waiterOption ~= OPTION_OFF or announceOption ~= OPTION_OFF) then
  waitingFlag = waitingFlag or try('EXISTS', WAITING_KEY)
  asRequested = waitingFlag == 0 or try('EXISTS', UNTIL_PREFIX .. key) == 0
end

--@section general-helpers
-- loadQueueActions returns the functions join, wake, leave and withdraw.
local function loadQueueActions()
  --@insert reservations

  local function remove(key, ...)
    call('ZREM', SINCE_PREFIX .. key, ...)
    call('ZREM', UNTIL_PREFIX .. key, ...)
  end

  -- prune removes expired entries, and returns the number of remaining waiters for the key.
  local function prune(key)
    repeat
      local expired = call('ZRANGEBYSCORE', UNTIL_PREFIX .. key, '-inf', micros, 'LIMIT', 0, 100)
      if #expired > 0 then
        remove(key, unpack(expired))
      end
    until #expired < 100
    return call('ZCARD', SINCE_PREFIX .. key)
  end

  -- join adds a waiter to the queue, or renews its entry. A renewal never moves the waiter back in the queue.
  -- behindReaders is true for a writer that readers have refused.
  local function join(key, id, waited, behindReaders)
    prune(key)
    local since = micros - waited
    local stored = call('ZSCORE', SINCE_PREFIX .. key, id)
    if not stored or since < tonumber(stored) then
      call('ZADD', SINCE_PREFIX .. key, since, id)
    end
    call('ZADD', UNTIL_PREFIX .. key, micros + WAITER_TTL_MS * 1000, id)
    call('PEXPIRE', SINCE_PREFIX .. key, WAITER_TTL_MS)
    call('PEXPIRE', UNTIL_PREFIX .. key, WAITER_TTL_MS)
    call('SET', WAITING_KEY, '', 'PX', WAITER_TTL_MS)
    if behindReaders then
      reserve(key, id, since, WAITER_TTL_MS, true)
    end
  end

  local function channel(prefix, name)
    return prefix .. string.format('%02d', tonumber(string.sub(redis.sha1hex(name), 1, 2), 16) % CHANNEL_SHARDS)
  end

  -- publish sends a message. It returns false only if the message certainly reached no subscriber.
  local function publish(to, messageType, id, key)
    local ok, receivers = pcall(call, 'PUBLISH', to, messageType .. ' ' .. id .. ' ' .. key)
    return not ok or receivers ~= 0
  end

  -- wake removes the longest waiter other than `except` from the queue, and notifies it of the release. Unreachable waiters
  -- are removed and skipped. The next waiter is notified as a backup, unless the woken waiter is assumed to be alive. wake
  -- reports whether the queue had a waiter other than `except`.
  local function wake(key, except)
    prune(key)
    local longest, found, woken = call('ZRANGE', SINCE_PREFIX .. key, 0, 7), nil, nil
    --@insert wake-readers
    for _, id in ipairs(longest) do
      local to = channel(FREED_PREFIX, id)
      if id == except then
        -- The releasing client does not wake its own waiter.
      elseif not woken then
        local renewedAt = (call('ZSCORE', UNTIL_PREFIX .. key, id) or 0) - WAITER_TTL_MS * 1000
        remove(key, id)
        found = true
        woken = publish(to, 'f', id, key) and id
        if woken and micros - renewedAt < WAITER_GRACE_MS * 1000 then
          break
        end
      elseif to == channel(FREED_PREFIX, woken) or publish(to, 'b', woken, key) then
        break
      end
    end
    return found
  end

  -- leave removes the waiter that has acquired the key, if id is given, and reports whether other clients wait. With
  -- announce, it also notifies the remaining waiters of the new holder.
  local function leave(key, id, announce)
    if id then
      remove(key, id)
      --@insert cancel-reservation
    end
    local remaining = prune(key)
    if remaining > 0 and announce then
      local onlyTo = remaining > MAX_BROADCAST and call('ZRANGE', SINCE_PREFIX .. key, 0, 0)[1]
      publish(onlyTo and channel(FREED_PREFIX, onlyTo) or channel(TAKEN_PREFIX, key), 't', id, key)
    end
    return remaining > 0
  end

  --@insert withdraw

  return {join = join, wake = wake, leave = leave, withdraw = withdraw}
end

local anyWaiters, queueActions

-- waitQueue runs the action 'join', 'wake', 'leave' or 'withdraw', and ignores its errors. It skips all but join if the
-- server has no waiters at all.
local function waitQueue(action, ...)
  if action == 'join' then
    anyWaiters = true
  elseif anyWaiters == nil then
    local ok, exists = pcall(call, 'EXISTS', WAITING_KEY)
    anyWaiters = ok and exists == 1
  end
  if anyWaiters then
    queueActions = queueActions or loadQueueActions()
    local ok, outcome = pcall(queueActions[action], ...)
    return ok and outcome
  end
end
