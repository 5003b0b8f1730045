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

-- loadGeneralPath returns execute and checkQuarantine, wrapped so that they return errors as replies. Creating a function
-- costs about as much as a Redis command, so these functions are created only when a batch needs them.
local function loadGeneralPath(now)
  local call = redis.call
  local micros = now[1] * 1000000 + now[2]

  --@insert general-helpers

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
    --@insert general-path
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

--@insert setup
--@insert release-in-bulk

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
      --@insert refuse-in-quarantine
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
    --@insert read-hint-bounds
  end

  -- A fast path reports its outcome in these variables:
  --   asRequested  true if the operation is complete and its reply is AS_REQUESTED
  --   reply        any other final reply
  --   applied      true if the key was set or deleted, false if that was tried in vain, nil if the outcome is open
  --   token        the fencing token, if it was issued already
  local reply, asRequested, applied, token = refusal
  if not refusal then
    --@insert fast-path
    --@insert check-for-waiters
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
      --@insert forget-cached-reads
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

--@section read-meta
-- The fast paths of quarantine.lua and tokens.lua share this read. The constants are indexes into meta.
meta = meta or try('HMGET', META_KEY, 'open', 'tmax', 'period', 'cur', 'floor')
local META_OPEN = 1
local META_TMAX = 2
local META_PERIOD = 3
local META_CUR = 4
local META_FLOOR = 5

--@section forget-cached-reads
if type(reply) == 'table' and reply[3] ~= token then
  meta, hintFloor = nil, nil -- issuing a token may have changed META_KEY
end
if waiter then
  waitingFlag = nil -- the waiter may have joined a wait queue
end
