-- batch.lua: generated from the files in quorum/redisnode/internal/lua. DO NOT EDIT.
-- dispatch.lua
local function loadGeneralPath(now)
local call = redis.call
local micros = now[1] * 1000000 + now[2]
-- extend.lua: general-helpers
local function extendTTL(key, ttl)
local msLeft, wanted = call('PTTL', key), tonumber(ttl)
if msLeft >= 0 and msLeft < wanted then
call('PEXPIRE', key, ttl)
return wanted
end
return msLeft
end
-- quarantine.lua: general-helpers
local function checkQuarantine(expectedRun, checkProcess)
local open, run, born, line = unpack(call('HMGET', 'redlock:{locks}:meta', 'open', 'run', 'born', 'line'))
if checkProcess and (string.match(call('INFO', 'server'), 'run_id:(%w+)') ~= expectedRun
or (string.match(call('INFO', 'replication'), 'master_replid2:(%w+)') or '') ~= line) then
return (-4)
elseif open == expectedRun then
return nil
end
born = tonumber(born or nil)
if run ~= expectedRun or not born or born > micros then
return (-4)
end
return {born, (2)}
end
-- tokens.lua: general-helpers
local issueToken
local raisedFrom
local function loadTokens(counterTTL)
local max, min, format = math.max, math.min, string.format
local storedTmax, tmax, period, cur, prev, floor
local function parseInteger(text, what)
local n = tonumber(text)
if not n or n % 1 ~= 0 or n < 0 or n >= 2^53 then
error({err = 'ERR ' .. string.sub(what, 1, 200) .. ' is not a whole number below 2^53'})
end
return n
end
local function readBounds()
local fields = call('HMGET', 'redlock:{locks}:meta', 'tmax', 'period', 'cur', 'floor', 'prev')
for i = 1, 5 do
fields[i] = fields[i] and parseInteger(fields[i], 'redlock:{locks}:meta') or 0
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
return function(key, hint, alreadyHeld, atLeast)
local counter = 'redlock:{locks}:token:' .. key
atLeast = atLeast and parseInteger(atLeast, 'the token')
local n = call('GET', counter)
n = n and parseInteger(n, counter)
if n and alreadyHeld and atLeast ~= (1) and n >= (atLeast or 0) then
return format('%.0f', n)
end
if not tmax then
readBounds()
end
if atLeast then
n = max(n or floor, atLeast == (1) and floor or 0, atLeast)
else
n = max(n or 0, floor)
n = max(n + 1, min(parseInteger(hint, 'the hint'), micros + (1000000)))
end
if n >= 2^53 then
error({err = 'ERR ' .. string.sub(counter, 1, 200) .. ' would reach 2^53'})
end
if n > cur then
local step = min(1000000, 125 * tmax)
cur = min(math.ceil(n / step) * step, 2^53 - 1)
local periods = tmax > (1) and {'tmax', format('%.0f', tmax), 'period', format('%.0f', period)} or {}
call('HSET', 'redlock:{locks}:meta', 'cur', format('%.0f', cur), 'prev', format('%.0f', prev), 'floor', format('%.0f', floor), unpack(periods))
if tmax > max(storedTmax, (1)) then
raisedFrom, storedTmax = storedTmax, tmax
end
end
local digits = format('%.0f', n)
call('SET', counter, digits, 'PX', format('%.0f', 2 * tmax))
return digits
end
end
-- waiters.lua: general-helpers
local function loadQueueActions()
-- priority.lua: reservations
local function reserve(key, id, since, ms, renew)
-- priority.lua: read-reservation
local last = call('ZRANGE', 'redlock:{locks}:until:' .. key, '-1', '-1', 'WITHSCORES')
local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > (4503599627370496) and last[1], 0, nil, nil
if reservation then
microsLeft = last[2] - (4503599627370496) - micros
if microsLeft > 0 then
ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
ownerSince = tonumber(ownerSince)
end
end
-- priority.lua: reservations
if not owner or owner == id and renew or owner ~= id and since < ownerSince then
if reservation then
call('ZREM', 'redlock:{locks}:until:' .. key, reservation)
end
call('ZADD', 'redlock:{locks}:until:' .. key, (4503599627370496) + micros + ms * 1000, string.format('%.0f ', since) .. id)
call('PEXPIRE', 'redlock:{locks}:until:' .. key, (3000))
end
end
-- waiters.lua: general-helpers
local function remove(key, ...)
call('ZREM', 'redlock:{locks}:since:' .. key, ...)
call('ZREM', 'redlock:{locks}:until:' .. key, ...)
end
local function prune(key)
repeat
local expired = call('ZRANGEBYSCORE', 'redlock:{locks}:until:' .. key, '-inf', micros, 'LIMIT', 0, 100)
if #expired > 0 then
remove(key, unpack(expired))
end
until #expired < 100
return call('ZCARD', 'redlock:{locks}:since:' .. key)
end
local function join(key, id, waited, behindReaders)
prune(key)
local since = micros - waited
local stored = call('ZSCORE', 'redlock:{locks}:since:' .. key, id)
if not stored or since < tonumber(stored) then
call('ZADD', 'redlock:{locks}:since:' .. key, since, id)
end
call('ZADD', 'redlock:{locks}:until:' .. key, micros + (3000) * 1000, id)
call('PEXPIRE', 'redlock:{locks}:since:' .. key, (3000))
call('PEXPIRE', 'redlock:{locks}:until:' .. key, (3000))
call('SET', 'redlock:{locks}:waiting', '', 'PX', (3000))
if behindReaders then
reserve(key, id, since, (3000), true)
end
end
local function channel(prefix, name)
return prefix .. string.format('%02d', tonumber(string.sub(redis.sha1hex(name), 1, 2), 16) % (64))
end
local function publish(to, messageType, id, key)
local ok, receivers = pcall(call, 'PUBLISH', to, messageType .. ' ' .. id .. ' ' .. key)
return not ok or receivers ~= 0
end
local function wake(key, except)
prune(key)
local longest, found, woken = call('ZRANGE', 'redlock:{locks}:since:' .. key, 0, 7), nil, nil
-- priority.lua: wake-readers
for _, first in ipairs(longest) do
if string.sub(first, (-7)) == '-reader' then
local queue, wokenReader, wokenWriter = call('ZRANGE', 'redlock:{locks}:since:' .. key, 0, (1024) - 1, 'WITHSCORES'), nil, nil
for i = 1, #queue, 2 do
local id = queue[i]
local to, reads = channel('redlock:freed:', id), string.sub(id, (-7)) == '-reader'
if id == except then
elseif wokenWriter or wokenReader and not reads then
if publish(to, 'b', wokenWriter or wokenReader, key) and not reads then
if wokenReader then
reserve(key, id, tonumber(queue[i + 1]), (100))
end
break
end
else
remove(key, id)
if not publish(to, 'f', id, key) then
elseif reads then
wokenReader = id
else
wokenWriter = id
reserve(key, id, tonumber(queue[i + 1]), (100))
end
end
end
return true
end
end
-- waiters.lua: general-helpers
for _, id in ipairs(longest) do
local to = channel('redlock:freed:', id)
if id == except then
elseif not woken then
local renewedAt = (call('ZSCORE', 'redlock:{locks}:until:' .. key, id) or 0) - (3000) * 1000
remove(key, id)
found = true
woken = publish(to, 'f', id, key) and id
if woken and micros - renewedAt < (100) * 1000 then
break
end
elseif to == channel('redlock:freed:', woken) or publish(to, 'b', woken, key) then
break
end
end
return found
end
local function leave(key, id, announce)
if id then
remove(key, id)
-- priority.lua: read-reservation
local last = call('ZRANGE', 'redlock:{locks}:until:' .. key, '-1', '-1', 'WITHSCORES')
local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > (4503599627370496) and last[1], 0, nil, nil
if reservation then
microsLeft = last[2] - (4503599627370496) - micros
if microsLeft > 0 then
ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
ownerSince = tonumber(ownerSince)
end
end
-- priority.lua: cancel-reservation
if owner == id then
call('ZREM', 'redlock:{locks}:until:' .. key, reservation)
end
-- waiters.lua: general-helpers
end
local remaining = prune(key)
if remaining > 0 and announce then
local onlyTo = remaining > (16) and call('ZRANGE', 'redlock:{locks}:since:' .. key, 0, 0)[1]
publish(onlyTo and channel('redlock:freed:', onlyTo) or channel('redlock:taken:', key), 't', id, key)
end
return remaining > 0
end
-- priority.lua: withdraw
local function withdraw(key, id)
leave(key, id, false)
if (call('GET', key) or 'shared') == 'shared' then
wake(key)
end
end
-- waiters.lua: general-helpers
return {join = join, wake = wake, leave = leave, withdraw = withdraw}
end
local anyWaiters, queueActions
local function waitQueue(action, ...)
if action == 'join' then
anyWaiters = true
elseif anyWaiters == nil then
local ok, exists = pcall(call, 'EXISTS', 'redlock:{locks}:waiting')
anyWaiters = ok and exists == 1
end
if anyWaiters then
queueActions = queueActions or loadQueueActions()
local ok, outcome = pcall(queueActions[action], ...)
return ok and outcome
end
end
-- dispatch.lua
local function held(msLeft, othersWait, token)
if token then
local reply = {msLeft, othersWait and 1 or 0, token, raisedFrom}
raisedFrom = nil
return reply
end
return othersWait and {msLeft, 1} or msLeft
end
local function notHeld(key, holder)
return holder and {call('PTTL', key), holder} or (-2)
end
local function execute(op, counterTTL, applied, token)
local kind, key, value, ttl = op.kind, op.key, op.value, op.ttl
if op.hint and not token then
issueToken = issueToken or loadTokens(counterTTL)
end
-- acquire.lua: general-path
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
waitQueue('join', key, op.waiter, op.waited, holder == 'shared')
end
return notHeld(key, holder)
end
token = op.hint and issueToken(key, op.hint, true)
msLeft = extendTTL(key, ttl)
end
return held(msLeft, op.waiter and waitQueue('leave', key, op.waiter, op.announce), token)
end
-- extend.lua: general-path
if kind == 'extend' then
local holder = call('GET', key)
if holder ~= value then
return notHeld(key, holder)
end
return extendTTL(key, ttl)
end
-- handover.lua: general-path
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
-- inspect.lua: general-path
if kind == 'inspect' then
local holder = call('GET', key)
if holder ~= value then
return notHeld(key, holder)
end
return call('PTTL', key)
end
-- priority.lua: general-path
if kind == 'withdraw' then
waitQueue('withdraw', key, op.waiter)
return (-2)
end
-- release.lua: general-path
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
-- shared.lua: general-path
if string.sub(kind, 1, 7) == 'shared-' then
local action, readers, nowMs = string.sub(kind, 8), 'redlock:{locks}:readers:' .. key, math.floor(micros / 1000)
local holder, msLeft = call('GET', key), nil
if holder == 'shared' then
local expiry = tonumber(call('ZSCORE', readers, value) or nil)
msLeft = expiry and expiry >= nowMs and expiry - nowMs or nil
end
local function lastReaderLeft()
local expiry = call('ZRANGE', readers, '-1', '-1', 'WITHSCORES')[2]
return expiry and expiry - nowMs
end
local function expireIn(ms)
ms = string.format('%d', math.max(ms, 1))
call('SET', key, 'shared', 'PX', ms)
call('PEXPIRE', readers, ms)
end
local function keepFor(ms)
if msLeft then
call('ZREM', readers, '')
end
call('ZADD', readers, string.format('%d', nowMs + ms), value)
expireIn(holder and lastReaderLeft() or ms)
return ms
end
if action == 'release' then
if applied then
msLeft = 0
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
elseif holder == 'shared' then
return (-2)
end
local othersWait = op.announce and waitQueue('wake', key)
return holder and not msLeft and notHeld(key, holder) or held(msLeft and 0 or (-2), othersWait)
end
local grants, refused = action == 'acquire' or action == 'heal', nil
if holder and holder ~= 'shared' then
refused = notHeld(key, holder)
elseif action == 'inspect' or not msLeft and not grants then
return msLeft or (-2)
elseif not msLeft then
-- priority.lua: yield-to-writer
if action == 'acquire' then
-- priority.lua: read-reservation
local last = call('ZRANGE', 'redlock:{locks}:until:' .. key, '-1', '-1', 'WITHSCORES')
local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > (4503599627370496) and last[1], 0, nil, nil
if reservation then
microsLeft = last[2] - (4503599627370496) - micros
if microsLeft > 0 then
ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
ownerSince = tonumber(ownerSince)
end
end
-- priority.lua: yield-to-writer
if owner and ownerSince < micros - (op.waited or 0) then
refused = {math.ceil(microsLeft / 1000), 'shared'}
end
end
-- shared.lua: general-path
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
local expired = call('ZRANGEBYSCORE', readers, '-inf', string.format('%d', nowMs - 1), 'LIMIT', 0, (16))
if #expired > 0 then
call('ZREM', readers, unpack(expired))
end
end
return held(msLeft, op.waiter and waitQueue('leave', key, op.waiter, false))
end
-- tokens.lua: general-path
if kind == 'raise' then
local holder = call('GET', key)
if holder ~= value then
return notHeld(key, holder)
end
token = issueToken(key, nil, true, op.hint)
return held(call('PTTL', key), false, token)
end
-- dispatch.lua
return {err = 'ERR unknown operation'}
end
local function protected(f, ...)
local ok, reply = pcall(f, ...)
if not ok and type(reply) ~= 'table' then
reply = string.match(reply, '^@user_script: ?%d+: %-?(.*)$') or reply
reply = {err = string.match(reply, '^%u%u+ .*$') or 'ERR ' .. reply}
end
return reply
end
return function(...) return protected(execute, ...) end, function(...) return protected(checkQuarantine, ...) end
end
local try, byte, keys, args = redis.pcall, string.byte, KEYS, ARGV
local result, count, plan = redis.call('TIME'), #keys, args[1]
local paramsCount, leadingReleases = byte(plan, count + 1, count + 2)
local paramsStart = count + 2
local cursor = paramsStart + (4) * (paramsCount - 47) + 1
local counterTTL, expectedRun = args[cursor - 1], args[cursor]
local execute, checkQuarantine
local micros, meta
local firstPending = 1
-- acquire.lua: setup
local setAndGet = try
if not redis.acl_check_cmd then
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
-- tokens.lua: setup
local hintFloor, hintCeiling, endOfSecond
-- waiters.lua: setup
local waitingFlag
-- release.lua: release-in-bulk
if leadingReleases - 47 > 1 and redis.acl_check_cmd then
local exists, allowed = pcall(redis.acl_check_cmd, 'MGET', keys[1])
waitingFlag = try('EXISTS', 'redlock:{locks}:waiting')
if exists and allowed and waitingFlag == 0 then
local n = leadingReleases - 47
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
-- dispatch.lua
local currentParams, kind, ttl, refusal, waiterOption, announceOption, tokenOption, guardOption
for i = firstPending, count do
local key, value, params = keys[i], args[i + 1], byte(plan, i)
if params ~= currentParams then
currentParams, refusal = params, nil
if params == 47 then
kind, ttl, waiterOption, announceOption, tokenOption = 'release', '0', 45, 116, 45
else
local at = paramsStart + (4) * (params - 48)
local limit = args[at + 3]
kind, ttl = args[at], args[at + 2]
waiterOption, announceOption, tokenOption, guardOption = byte(args[at + 1], 1, 4)
if limit ~= '0' then
micros = micros or result[1] * 1000000 + result[2]
refusal = micros > tonumber(limit) and (-3)
end
-- quarantine.lua: refuse-in-quarantine
if guardOption ~= 45 then
-- dispatch.lua: read-meta
meta = meta or try('HMGET', 'redlock:{locks}:meta', 'open', 'tmax', 'period', 'cur', 'floor')
-- quarantine.lua: refuse-in-quarantine
if meta[(1)] ~= expectedRun or guardOption == 105 then
if not checkQuarantine then
execute, checkQuarantine = loadGeneralPath(result)
end
refusal = checkQuarantine(expectedRun, guardOption == 105) or refusal
end
end
-- dispatch.lua
end
end
local newValue, waiter, waited, hint
if kind == 'handover' then
cursor = cursor + 1
newValue = args[cursor]
end
if waiterOption ~= 45 then
cursor = cursor + 2
waiter, waited = args[cursor - 1], args[cursor]
end
if tokenOption ~= 45 then
cursor = cursor + 1
hint = args[cursor]
-- tokens.lua: read-hint-bounds
if not hintFloor then
hintFloor, hintCeiling, endOfSecond = '', '', result[1] .. '999999'
micros = micros or result[1] * 1000000 + result[2]
-- dispatch.lua: read-meta
meta = meta or try('HMGET', 'redlock:{locks}:meta', 'open', 'tmax', 'period', 'cur', 'floor')
-- tokens.lua: read-hint-bounds
local tmax, period, wanted = tonumber(meta[(2)]), tonumber(meta[(3)]), tonumber(counterTTL)
local periodsPassed = tmax and period and wanted and tmax > 0 and 2 * tmax >= wanted and micros / (1000 * tmax) - period
if periodsPassed and periodsPassed >= 0 and periodsPassed < 1 then
hintFloor, hintCeiling = meta[(5)] or '', meta[(4)] or ''
if 2 * tmax > wanted then
counterTTL = string.format('%.0f', 2 * tmax)
end
end
end
-- dispatch.lua
end
local reply, asRequested, applied, token = refusal
if not refusal then
-- acquire.lua: fast-path
if kind == 'acquire' or kind == 'heal' then
local holder = setAndGet('SET', key, value, 'NX', 'PX', ttl, 'GET')
if not holder then
applied = true
-- tokens.lua: issue-hint-as-token
if hint and #hint == #hintCeiling and hint <= hintCeiling
and (#hintFloor < #hint or #hintFloor == #hint and hintFloor < hint)
and (hint <= endOfSecond or hint - micros <= (1000000)) then
local counter = 'redlock:{locks}:token:' .. key
local before = setAndGet('SET', counter, hint, 'PX', counterTTL, 'GET')
if not before or #before == #hint and before < hint then
token = hint
elseif type(before) == 'string' then
try('SET', counter, before, 'PX', counterTTL)
end
end
-- acquire.lua: fast-path
asRequested = token or not hint
elseif type(holder) == 'string' then
applied = false
local msLeft = not waiter and holder ~= value and try('PTTL', key)
reply = type(msLeft) == 'number' and {msLeft, holder}
end
end
-- extend.lua: fast-path
if kind == 'extend' and try('GET', key) == value then
local msLeft = try('PTTL', key)
asRequested = type(msLeft) == 'number' and msLeft >= 0 and msLeft < tonumber(ttl) and try('PEXPIRE', key, ttl) == 1
end
-- release.lua: fast-path
if kind == 'release' and ttl == '0' then
applied = try('GET', key) == value and try('DEL', key) == 1
asRequested = applied and not waiter
end
-- shared.lua: fast-path
if kind == 'shared-acquire' then
local readers = 'redlock:{locks}:readers:' .. key
if not waiter and try('EXISTS', key, readers, 'redlock:{locks}:until:' .. key) == 0 and try('SET', key, 'shared', 'PX', ttl).ok then
local expiry = string.format('%d', result[1] * 1000 + math.floor(result[2] / 1000) + ttl)
asRequested = try('ZADD', readers, expiry, value) == 1 and try('PEXPIRE', readers, ttl) == 1
if not asRequested then
try('DEL', key)
end
end
elseif kind == 'shared-release' and ttl == '0' and try('GET', key) == 'shared' then
local readers = 'redlock:{locks}:readers:' .. key
local members = try('ZRANGE', readers, '0', '1')
applied = #members == 1 and members[1] == value and try('DEL', key, readers) == 2
asRequested = applied
end
-- waiters.lua: check-for-waiters
if asRequested and (waiterOption ~= 45 or announceOption ~= 45) then
waitingFlag = waitingFlag or try('EXISTS', 'redlock:{locks}:waiting')
asRequested = waitingFlag == 0 or try('EXISTS', 'redlock:{locks}:until:' .. key) == 0
end
-- dispatch.lua
end
if not asRequested then
for j = #result + 1, i + 1 do
result[j] = (-5)
end
if not reply then
if not execute then
execute, checkQuarantine = loadGeneralPath(result)
end
local op = {
kind = kind, key = key, value = value, ttl = ttl, newValue = newValue, waiter = waiter, waited = waited,
hint = hint, announce = announceOption == 116, keeps = announceOption == 107,
}
reply = execute(op, counterTTL, applied, token)
-- dispatch.lua: forget-cached-reads
if type(reply) == 'table' and reply[3] ~= token then
meta, hintFloor = nil, nil
end
if waiter then
waitingFlag = nil
end
-- dispatch.lua
end
result[i + 2] = reply
end
end
if #result == 2 then
return result[1] .. ' ' .. result[2] .. ' ' .. plan
end
for j = #result + 1, count + 2 do
result[j] = (-5)
end
result[1], result[2], result[count + 3] = tonumber(result[1]), tonumber(result[2]), plan
return result
