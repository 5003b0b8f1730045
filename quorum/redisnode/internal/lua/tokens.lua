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

--@section setup
-- The fast path accepts a hint only if hintFloor < hint <= hintCeiling, because META_KEY then needs no update.
-- endOfSecond is the last microsecond of the current second. All three are strings of digits, which are cheaper to compare
-- than to convert. hintFloor is nil until the bounds have been read.
local hintFloor, hintCeiling, endOfSecond

--@section read-hint-bounds
if not hintFloor then
  hintFloor, hintCeiling, endOfSecond = '', '', result[1] .. '999999' -- empty bounds accept no hint
  micros = micros or result[1] * 1000000 + result[2]
  --@insert read-meta
  local tmax, period, wanted = tonumber(meta[META_TMAX]), tonumber(meta[META_PERIOD]), tonumber(counterTTL)
  -- The stored bounds apply only if tmax is long enough for this client, and the stored period is the current period.
  local periodsPassed = tmax and period and wanted and tmax > 0 and 2 * tmax >= wanted and micros / (1000 * tmax) - period
  if periodsPassed and periodsPassed >= 0 and periodsPassed < 1 then
    hintFloor, hintCeiling = meta[META_FLOOR] or '', meta[META_CUR] or ''
    if 2 * tmax > wanted then
      counterTTL = string.format('%.0f', 2 * tmax)
    end
  end
end

--@section issue-hint-as-token
-- Store the hint as the counter in one command. If the old counter was not smaller, restore it, and leave the token to
-- the general path. The general path also issues the first token of each second, for which it has to raise cur; on a quiet
-- server, that is the usual case.
if hint and #hint == #hintCeiling and hint <= hintCeiling
  and (#hintFloor < #hint or #hintFloor == #hint and hintFloor < hint)
  and (hint <= endOfSecond or hint - micros <= MAX_HINT_LEAD_MICROS) then
  local counter = COUNTER_PREFIX .. key
  local before = setAndGet('SET', counter, hint, 'PX', counterTTL, 'GET')
  if not before or #before == #hint and before < hint then
    token = hint
  elseif type(before) == 'string' then
    try('SET', counter, before, 'PX', counterTTL)
  end
end

--@section general-path
if kind == 'raise' then
  local holder = call('GET', key)
  if holder ~= value then
    return notHeld(key, holder)
  end
  token = issueToken(key, nil, true, op.hint)
  return held(call('PTTL', key), false, token)
end

--@section general-helpers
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
