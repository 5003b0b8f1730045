-- reference.lua: generated from the files in quorum/redisnode/internal/lua. DO NOT EDIT.
--
-- This is the batch script without its fast paths, and with its comments. It is the specification of the batch script: tests
-- require the same replies and the same stored data from both. The headers of all files come first, and then the code.

local PREFIX = 'redlock:'

-- dispatch.lua: the frame of the batch script (generated/batch.lua), which executes lock operations in order.
--
-- The operations are in acquire.lua, release.lua, extend.lua, handover.lua, inspect.lua and shared.lua. They use tokens.lua
-- (fencing tokens), waiters.lua and priority.lua (wait queues), and quarantine.lua (restart guard). At start-up,
-- assemble.go joins these files into one script: it replaces each "--@insert NAME" line with all sections that begin
-- with "--@section NAME", and each upper-case constant with its value. Redis would otherwise create every function and
-- constant anew on each call.
--
-- An operation has up to two sections:
--   fast-path     handles the usual outcome with as few instructions as possible. It runs inside the loop at the end of
--                 this file, where its variables are described.
--   general-path  handles every outcome. It runs inside execute, if the fast path has not set `asRequested` or `reply`.
-- generated/reference.lua is the script without the fast paths, and defines what they must do.
-- To add an operation, write a file with a general-path section, and add its quorum.Kind on the Go side.
--
-- KEYS[i]    lock key of the i-th operation; a key may appear more than once
-- ARGV[1]    the plan. Its i-th byte selects the parameter set of the i-th operation: "0" is the first set, "1" the
--            second, and so on. "/" marks a plain release (0 ms, option t only), which needs no set. Two counts follow,
--            one byte each, with "/" for zero: the parameter sets, and the plain releases at the start of the batch.
--            The last byte is the number of the batch, by which the client recognizes the reply
-- ARGV[1+i]  lock value of the i-th operation, which identifies the holder; only inspect and withdraw allow an empty value
-- Then four arguments for each parameter set:
--   kind     acquire, heal, release, extend, handover, inspect, raise, withdraw, or one of the kinds in shared.lua
--   options  four characters, each a letter or "-":
--              w  the operation has a waiter (waiters.lua)
--              t  announce the outcome to waiters (waiters.lua); k in this place keeps a later expiry (handover.lua)
--              n  return a fencing token (tokens.lua)
--              g  refuse while the server is in quarantine; i in this place also checks the run_id (quarantine.lua)
--   ttl      milliseconds; see the file of the operation
--   limit    server time, in microseconds since 1970, after which acquire, heal and handover write nothing; 0 for none
-- Then, if any operation has w, n, g or i, or is a handover:
--   counter TTL  milliseconds to keep token counters: twice the longest MaxTTL in the batch; used with n
--   run_id       the run_id that the client expects this server to have; used with g and i
--   for each operation in order: the new value (handover); the waiter's ID, without spaces, and the microseconds that it
--   has waited (w); the token hint in digits, or the token for raise (n)
--
-- For example, an acquire with the default options, and its release:
--   EVALSHA <sha> 1 invoice:42 00/7 <value> acquire --ng 10000 <limit> 60000 <run_id> <hint>
--   EVALSHA <sha> 1 invoice:42 //08 <value>
-- The plan "00/" means: uses the first set; one set; no leading release. "//0": a plain release; no set; one leading release.
-- The batches have the numbers 7 and 8.
--
-- If every operation was completed on its fast path, the script returns TIME and the plan as the string "s us plan". Otherwise it
-- returns {s, us, reply to the 1st operation, reply to the 2nd, ..., plan}. The replies are:
--   AS_REQUESTED      the key holds the value for the full TTL, or is deleted after a release; the token equals the hint
--   ms                the key holds the value for ms more milliseconds, or -1 if the key has no TTL
--   {ms, 1}           like ms, and other clients wait for the key
--   {ms, 0|1, token}  like ms, with the fencing token in digits; 1 if other clients wait. If issuing the token has raised
--                     the stored MaxTTL, a fourth element is the previous value in milliseconds, or 0 if there was none
--   {pttl, holder}    the key holds another value; pttl is -1 if the key has no TTL
--   FREE              the key does not exist; a release returns {FREE, 1} if other clients wait
--   LATE              the limit has passed, and nothing was written
--   an error          this operation failed; the other operations are not affected
-- quarantine.lua adds two replies. Every operation is idempotent, and none changes a key that holds another value.

local FREE = -2
local LATE = -3
local AS_REQUESTED = -5

local OPTION_OFF = string.byte('-')
local OPTION_ANNOUNCE = string.byte('t')
local OPTION_KEEP = string.byte('k')
local PLAIN_RELEASE = string.byte('/')
local FIRST_PARAMS = string.byte('0')
local COUNT_ZERO = string.byte('/')
local ARGS_PER_PARAMS = 4

-- META_KEY is a hash without TTL; tokens.lua and guard.lua describe its fields. The assembler defines PREFIX.
local META_KEY = PREFIX .. 'meta'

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

-- priority.lua: the order between waiting readers and writers. Like waiters.lua, it has no effect on mutual exclusion.
--
-- Readers and writers wait in the same queue, where a reader's ID ends with READER_SUFFIX. A release wakes all readers
-- ahead of the first writer, or else that writer.
--
-- Overlapping readers would keep a writer out forever. So a waiting writer reserves the key, and shared-acquire refuses
-- readers that began to wait after that writer. The queue cannot serve as the reservation: a woken writer has left the
-- queue, and entries stay behind for a while when waiters give up.
--
-- Kind       withdraw: remove a writer's reservation and its entry in the queue, and wake the waiters that it held up
-- Options    w  the writer; required
-- Replies    FREE
--
-- A key has at most one reservation. It lasts WAITER_TTL_MS if readers have refused the writer, and WAITER_GRACE_MS if a
-- release has made it. It is stored in until:<key> (waiters.lua), so that writers need no permission for a further key:
--   member  "<since> <waiter>", with the microsecond at which the writer began to wait
--   score   RESERVATION_BASE plus the microsecond at which the reservation expires. The base, 2^52, makes it the last
--           member, and keeps clients that know no reservations from pruning it

local RESERVATION_BASE = 4503599627370496
local READER_SUFFIX = '-reader'
local READER_SUFFIX_START = -7
-- A release looks at the first MAX_WOKEN waiters. Any others find the lock by polling.
local MAX_WOKEN = 1024

-- quarantine.lua: refuse to grant locks while this server may have forgotten earlier grants. guard.lua maintains the state
-- that is checked here, and describes its fields.
--
-- Key        META_KEY; the fast path reads it once per batch, together with the fields for tokens
-- Arguments  expectedRun: the run_id that guard.lua returned on the client's connection
-- Options    g  refuse the operation unless the server was opened for votes in expectedRun
--            i  like g, and also check with INFO that the process is the same and has not replicated another server
-- Replies    UNKNOWN_SERVER       the server has restarted or lost its data; the client has to call guard.lua again
--            {born, QUARANTINED}  the server has been in quarantine since the microsecond born
-- A refused operation writes nothing.

local UNKNOWN_SERVER = -4
local QUARANTINED = 2
local OPTION_CHECK_PROCESS = string.byte('i')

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

-- tokens.lua: issue fencing tokens, and the raise operation.
--
-- Each lock key has a counter. A grant with option n raises it to max(counter + 1, min(hint, TIME + 1 s)) and returns it
-- as the token. The hint is the client's proposal, in microseconds since 1970. Servers that accept the same hint issue the
-- same token, which saves the client a round trip.
--
-- Kind       raise: lift the counter to at least the given token, if the key holds the value. It never lowers a counter.
--            The token READ_COUNTERS lifts the counter to floor, as in rules.RaisedCounter
-- Arguments  value; the token, in the place of the hint
-- Options    g  refuse in quarantine (also i)
-- Replies    {ms, 0, counter}; FREE if the key does not exist; {pttl, holder} if it holds another value; the refusals of
--            quarantine.lua
--
-- Keys, after PREFIX:
--   token:<key>  the counter, in digits. It expires 2 * tmax after it was last raised
--   meta         hash without TTL. This file writes only these fields:
--     tmax         the longest MaxTTL of any client, in milliseconds
--     period       the period in which cur was last raised. Periods are tmax long and are counted from 1970
--     cur, prev    upper bounds of all counters stored in that period, and in the period before
--     floor        upper bound of all counters stored in earlier periods
--
-- A missing counter counts as floor. No token is issued twice, because an expired counter was stored before the previous
-- period, and floor therefore covers it. A counter below floor also counts as floor, because guard.lua raises floor if the
-- server may have lost its latest increments. cur is written before the counter, and is rounded up to a whole second or an
-- eighth of tmax, so that it rarely needs a write. All numbers are below 2^53, where string.format('%.0f') is exact.

local COUNTER_PREFIX = PREFIX .. 'token:'
local MAX_HINT_LEAD_MICROS = 1000000
local READ_COUNTERS = 1
-- A lock of a millisecond is never valid, so such a MaxTTL comes from the trial of a diagnostic tool. It is not stored.
local TRIAL_MAX_TTL = 1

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

-- loadGeneralPath returns execute and checkQuarantine, wrapped so that they return errors as replies. Creating a function
-- costs about as much as a Redis command, so these functions are created only when a batch needs them.
local function loadGeneralPath(now)
  local call = redis.call
  local micros = now[1] * 1000000 + now[2]

  -- extend.lua
  -- extendTTL raises the key's TTL to at least ttl milliseconds. It returns the resulting TTL, or -1 if the key has none.
  local function extendTTL(key, ttl)
    local msLeft, wanted = call('PTTL', key), tonumber(ttl)
    if msLeft >= 0 and msLeft < wanted then
      call('PEXPIRE', key, ttl)
      return wanted
    end
    return msLeft
  end

  -- quarantine.lua
  -- checkQuarantine returns nil if this server may vote, and otherwise the reply with which it refuses.
  local function checkQuarantine(expectedRun, checkProcess)
    local open, run, born, line = unpack(call('HMGET', META_KEY, 'open', 'run', 'born', 'line'))
    if checkProcess and (string.match(call('INFO', 'server'), 'run_id:(%w+)') ~= expectedRun
      or (string.match(call('INFO', 'replication'), 'master_replid2:(%w+)') or '') ~= line) then
      return UNKNOWN_SERVER
    elseif open == expectedRun then
      return nil
    end
    born = tonumber(born or nil)
    if run ~= expectedRun or not born or born > micros then
      return UNKNOWN_SERVER
    end
    return {born, QUARANTINED}
  end

  -- tokens.lua
  -- issueToken is the result of loadTokens. execute sets it for the first operation that needs a token.
  local issueToken
  -- raisedFrom is the previous tmax, or 0 if there was none, from the moment when issueToken has raised tmax until held reports that.
  local raisedFrom

  local function loadTokens(counterTTL)
    local max, min, format = math.max, math.min, string.format
    local storedTmax, tmax, period, cur, prev, floor

    -- parseInteger converts text to an integer in [0, 2^53), or raises an error that names `what`.
    local function parseInteger(text, what)
      local n = tonumber(text)
      if not n or n % 1 ~= 0 or n < 0 or n >= 2^53 then
        error({err = 'ERR ' .. string.sub(what, 1, 200) .. ' is not a whole number below 2^53'})
      end
      return n
    end

    -- readBounds reads the bounds of all counters from META_KEY, and shifts them to the current period.
    local function readBounds()
      local fields = call('HMGET', META_KEY, 'tmax', 'period', 'cur', 'floor', 'prev')
      for i = 1, 5 do
        fields[i] = fields[i] and parseInteger(fields[i], META_KEY) or 0
      end
      local storedPeriod = fields[2]
      storedTmax, cur, floor, prev = fields[1], fields[3], fields[4], fields[5]
      tmax = max(storedTmax, parseInteger(counterTTL, 'the time to keep counters') / 2, 1)
      period = math.floor(micros / (1000 * tmax))
      if tmax == storedTmax and storedPeriod == period - 1 then
        floor = max(floor, prev)
        prev, cur = cur, 0
      elseif tmax ~= storedTmax or storedPeriod ~= period then
        floor = max(floor, prev, cur)
        prev, cur = 0, 0
      end
    end

    -- This function raises the key's counter and returns it in digits. A new grant passes hint; a raise operation passes
    -- atLeast, the minimum for the counter. With alreadyHeld, an existing counter is returned unchanged unless it is below
    -- atLeast.
    return function(key, hint, alreadyHeld, atLeast)
      local counter = COUNTER_PREFIX .. key
      atLeast = atLeast and parseInteger(atLeast, 'the token')
      local n = call('GET', counter)
      n = n and parseInteger(n, counter)
      if n and alreadyHeld and atLeast ~= READ_COUNTERS and n >= (atLeast or 0) then
        return format('%.0f', n)
      end
      if not tmax then
        readBounds()
      end
      if atLeast then
        n = max(n or floor, atLeast == READ_COUNTERS and floor or 0, atLeast)
      else
        n = max(n or 0, floor)
        n = max(n + 1, min(parseInteger(hint, 'the hint'), micros + MAX_HINT_LEAD_MICROS))
      end
      if n >= 2^53 then
        error({err = 'ERR ' .. string.sub(counter, 1, 200) .. ' would reach 2^53'})
      end
      if n > cur then
        local step = min(1000000, 125 * tmax) -- in microseconds: a second, or an eighth of tmax
        cur = min(math.ceil(n / step) * step, 2^53 - 1)
        local periods = tmax > TRIAL_MAX_TTL and {'tmax', format('%.0f', tmax), 'period', format('%.0f', period)} or {}
        call('HSET', META_KEY, 'cur', format('%.0f', cur), 'prev', format('%.0f', prev), 'floor', format('%.0f', floor), unpack(periods))
        if tmax > max(storedTmax, TRIAL_MAX_TTL) then
          raisedFrom, storedTmax = storedTmax, tmax
        end
      end
      local digits = format('%.0f', n)
      call('SET', counter, digits, 'PX', format('%.0f', 2 * tmax))
      return digits
    end
  end

  -- waiters.lua
  -- loadQueueActions returns the functions join, wake, leave and withdraw.
  local function loadQueueActions()
    -- priority.lua
    -- reserve reserves the key for a writer, unless another writer has waited longer. With renew, it also replaces the
    -- writer's own reservation.
    local function reserve(key, id, since, ms, renew)
      -- priority.lua
      -- reservation is the stored member, even if it has expired. owner and ownerSince are nil unless it is still in force.
      local last = call('ZRANGE', UNTIL_PREFIX .. key, '-1', '-1', 'WITHSCORES')
      local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > RESERVATION_BASE and last[1], 0, nil, nil
      if reservation then
        microsLeft = last[2] - RESERVATION_BASE - micros
        if microsLeft > 0 then
          ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
          ownerSince = tonumber(ownerSince)
        end
      end
      if not owner or owner == id and renew or owner ~= id and since < ownerSince then
        if reservation then
          call('ZREM', UNTIL_PREFIX .. key, reservation)
        end
        call('ZADD', UNTIL_PREFIX .. key, RESERVATION_BASE + micros + ms * 1000, string.format('%.0f ', since) .. id)
        call('PEXPIRE', UNTIL_PREFIX .. key, WAITER_TTL_MS)
      end
    end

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
      -- priority.lua
      -- If readers wait, this loop does the waking and returns, so the rest of the function wake (waiters.lua) does not run.
      for _, first in ipairs(longest) do
        if string.sub(first, READER_SUFFIX_START) == READER_SUFFIX then
          local queue, wokenReader, wokenWriter = call('ZRANGE', SINCE_PREFIX .. key, 0, MAX_WOKEN - 1, 'WITHSCORES'), nil, nil
          for i = 1, #queue, 2 do
            local id = queue[i]
            local to, reads = channel(FREED_PREFIX, id), string.sub(id, READER_SUFFIX_START) == READER_SUFFIX
            if id == except then
              -- The releasing client does not wake its own waiter.
            elseif wokenWriter or wokenReader and not reads then
              -- Notify a backup, in case the woken waiters are gone. A writer behind woken readers gets a short reservation, which
              -- it has to renew.
              if publish(to, 'b', wokenWriter or wokenReader, key) and not reads then
                if wokenReader then
                  reserve(key, id, tonumber(queue[i + 1]), WAITER_GRACE_MS)
                end
                break
              end
            else
              remove(key, id)
              if not publish(to, 'f', id, key) then
                -- The waiter is unreachable.
              elseif reads then
                wokenReader = id
              else
                wokenWriter = id
                reserve(key, id, tonumber(queue[i + 1]), WAITER_GRACE_MS)
              end
            end
          end
          return true
        end
      end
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
        -- priority.lua
        -- priority.lua
        -- reservation is the stored member, even if it has expired. owner and ownerSince are nil unless it is still in force.
        local last = call('ZRANGE', UNTIL_PREFIX .. key, '-1', '-1', 'WITHSCORES')
        local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > RESERVATION_BASE and last[1], 0, nil, nil
        if reservation then
          microsLeft = last[2] - RESERVATION_BASE - micros
          if microsLeft > 0 then
            ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
            ownerSince = tonumber(ownerSince)
          end
        end
        if owner == id then
          call('ZREM', UNTIL_PREFIX .. key, reservation)
        end
      end
      local remaining = prune(key)
      if remaining > 0 and announce then
        local onlyTo = remaining > MAX_BROADCAST and call('ZRANGE', SINCE_PREFIX .. key, 0, 0)[1]
        publish(onlyTo and channel(FREED_PREFIX, onlyTo) or channel(TAKEN_PREFIX, key), 't', id, key)
      end
      return remaining > 0
    end

    -- priority.lua
    -- withdraw removes a writer that no longer waits. It wakes the next waiters, unless a writer holds the key.
    local function withdraw(key, id)
      leave(key, id, false)
      if (call('GET', key) or SHARED_VALUE) == SHARED_VALUE then
        wake(key)
      end
    end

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

  -- held returns the reply for a key that holds the caller's value.
  local function held(msLeft, othersWait, token)
    if token then
      local reply = {msLeft, othersWait and 1 or 0, token, raisedFrom}
      raisedFrom = nil
      return reply
    end
    return othersWait and {msLeft, 1} or msLeft
  end

  -- notHeld returns the reply for a key that is missing or holds another value. holder is the result of GET.
  local function notHeld(key, holder)
    return holder and {call('PTTL', key), holder} or FREE
  end

  -- execute runs the general path of one operation and returns its reply. op holds the loop's variables of the same
  -- names. applied and token are what the fast path has achieved so far.
  local function execute(op, counterTTL, applied, token)
    local kind, key, value, ttl = op.kind, op.key, op.value, op.ttl
    if op.hint and not token then
      issueToken = issueToken or loadTokens(counterTTL)
    end
    -- acquire.lua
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

    -- extend.lua
    if kind == 'extend' then
      local holder = call('GET', key)
      if holder ~= value then
        return notHeld(key, holder)
      end
      return extendTTL(key, ttl)
    end

    -- handover.lua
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

    -- inspect.lua
    if kind == 'inspect' then
      local holder = call('GET', key)
      if holder ~= value then
        return notHeld(key, holder)
      end
      return call('PTTL', key)
    end

    -- priority.lua
    if kind == 'withdraw' then
      waitQueue('withdraw', key, op.waiter)
      return FREE
    end

    -- release.lua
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

    -- shared.lua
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
        -- priority.lua
        if action == 'acquire' then
          -- priority.lua
          -- reservation is the stored member, even if it has expired. owner and ownerSince are nil unless it is still in force.
          local last = call('ZRANGE', UNTIL_PREFIX .. key, '-1', '-1', 'WITHSCORES')
          local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > RESERVATION_BASE and last[1], 0, nil, nil
          if reservation then
            microsLeft = last[2] - RESERVATION_BASE - micros
            if microsLeft > 0 then
              ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
              ownerSince = tonumber(ownerSince)
            end
          end
          if owner and ownerSince < micros - (op.waited or 0) then
            refused = {math.ceil(microsLeft / 1000), SHARED_VALUE}
          end
        end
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

    -- tokens.lua
    if kind == 'raise' then
      local holder = call('GET', key)
      if holder ~= value then
        return notHeld(key, holder)
      end
      token = issueToken(key, nil, true, op.hint)
      return held(call('PTTL', key), false, token)
    end
    return {err = 'ERR unknown operation'}
  end

  -- protected calls f and converts an error to an error reply, so that one operation cannot abort the batch.
  local function protected(f, ...)
    local ok, reply = pcall(f, ...)
    if not ok and type(reply) ~= 'table' then
      -- Invalid arguments raise a string. Before Redis 7 every error does, possibly with its position in the script.
      reply = string.match(reply, '^@user_script: ?%d+: %-?(.*)$') or reply
      reply = {err = string.match(reply, '^%u%u+ .*$') or 'ERR ' .. reply}
    end
    return reply
  end

  return function(...) return protected(execute, ...) end, function(...) return protected(checkQuarantine, ...) end
end

-- try runs a command, and returns a table instead of raising an error if the command fails.
local try, byte, keys, args = redis.pcall, string.byte, KEYS, ARGV
-- result starts as the reply of TIME. The operations' replies are appended only if some reply is not AS_REQUESTED.
local result, count, plan = redis.call('TIME'), #keys, args[1]
local paramsCount, leadingReleases = byte(plan, count + 1, count + 2)
-- paramsStart is the index in ARGV of the first parameter set, and cursor the index of the argument that was read last.
local paramsStart = count + 2
local cursor = paramsStart + ARGS_PER_PARAMS * (paramsCount - COUNT_ZERO) + 1
local counterTTL, expectedRun = args[cursor - 1], args[cursor]
local execute, checkQuarantine
-- micros (TIME in microseconds) and meta (fields of META_KEY) are filled in at their first use.
local micros, meta
-- firstPending is the first operation that release-in-bulk has not executed.
local firstPending = 1


-- These variables hold the current parameter set, which is decoded again only when the plan selects another set. If the
-- operations of the set must not be executed, refusal holds the reply for each of them.
local currentParams, kind, ttl, refusal, waiterOption, announceOption, tokenOption, guardOption

for i = firstPending, count do
  local key, value, params = keys[i], args[i + 1], byte(plan, i)
  if params ~= currentParams then
    currentParams, refusal = params, nil
    if params == PLAIN_RELEASE then
      kind, ttl, waiterOption, announceOption, tokenOption = 'release', '0', OPTION_OFF, OPTION_ANNOUNCE, OPTION_OFF
    else
      local at = paramsStart + ARGS_PER_PARAMS * (params - FIRST_PARAMS)
      local limit = args[at + 3]
      kind, ttl = args[at], args[at + 2]
      waiterOption, announceOption, tokenOption, guardOption = byte(args[at + 1], 1, 4)
      if limit ~= '0' then
        micros = micros or result[1] * 1000000 + result[2]
        refusal = micros > tonumber(limit) and LATE
      end
      -- quarantine.lua
      if guardOption ~= OPTION_OFF then
        -- dispatch.lua
        -- The fast paths of quarantine.lua and tokens.lua share this read. The constants are indexes into meta.
        meta = meta or try('HMGET', META_KEY, 'open', 'tmax', 'period', 'cur', 'floor')
        local META_OPEN = 1
        local META_TMAX = 2
        local META_PERIOD = 3
        local META_CUR = 4
        local META_FLOOR = 5
        if meta[META_OPEN] ~= expectedRun or guardOption == OPTION_CHECK_PROCESS then
          if not checkQuarantine then
            execute, checkQuarantine = loadGeneralPath(result)
          end
          refusal = checkQuarantine(expectedRun, guardOption == OPTION_CHECK_PROCESS) or refusal
        end
      end
    end
  end

  local newValue, waiter, waited, hint
  if kind == 'handover' then
    cursor = cursor + 1
    newValue = args[cursor]
  end
  if waiterOption ~= OPTION_OFF then
    cursor = cursor + 2
    waiter, waited = args[cursor - 1], args[cursor]
  end
  if tokenOption ~= OPTION_OFF then
    cursor = cursor + 1
    hint = args[cursor]
  end

  -- A fast path reports its outcome in these variables:
  --   asRequested  true if the operation is complete and its reply is AS_REQUESTED
  --   reply        any other final reply
  --   applied      true if the key was set or deleted, false if that was tried in vain, nil if the outcome is open
  --   token        the fencing token, if it was issued already
  local reply, asRequested, applied, token = refusal
  if not refusal then
  end

  if not asRequested then
    for j = #result + 1, i + 1 do
      result[j] = AS_REQUESTED
    end
    if not reply then
      if not execute then
        execute, checkQuarantine = loadGeneralPath(result)
      end
      local op = {
        kind = kind, key = key, value = value, ttl = ttl, newValue = newValue, waiter = waiter, waited = waited,
        hint = hint, announce = announceOption == OPTION_ANNOUNCE, keeps = announceOption == OPTION_KEEP,
      }
      reply = execute(op, counterTTL, applied, token)
    end
    result[i + 2] = reply
  end
end

if #result == 2 then
  return result[1] .. ' ' .. result[2] .. ' ' .. plan
end
for j = #result + 1, count + 2 do
  result[j] = AS_REQUESTED
end
result[1], result[2], result[count + 3] = tonumber(result[1]), tonumber(result[2]), plan
return result
