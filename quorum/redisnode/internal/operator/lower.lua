-- lower.lua: lower tmax, the longest MaxTTL that this server has stored, once no client has used a longer MaxTTL for a
-- whole waiting period.
--
-- KEYS[1]  redlock:meta, or redlock:{tag}:meta
-- ARGV[1]  step: look, begin or finish
-- ARGV[2]  the new tmax, in milliseconds
-- ARGV[3]  with finish: the length of the waiting period in microseconds; at least the old tmax
--
--   look    changes nothing.
--   begin   starts or restarts the waiting period.
--   finish  lowers tmax if the waiting period is over and the server votes. A server that does not vote may have forgotten
--           the MaxTTL of some clients.
--
-- Right after begin and finish the caller closes all connections, because clients report their MaxTTL when they connect. A
-- MaxTTL above the new tmax cancels the waiting period. Clients of the first release do not cancel it; their MaxTTL raises
-- tmax again when they reconnect after finish.
--
-- Returns {tmax, passed, open}: tmax in milliseconds; the microseconds since begin, or -1 if the waiting period has not
-- begun or was canceled; and 1 if the server votes.
--
-- Fields of redlock:meta, besides the fields in tokens.lua and guard.lua:
--   lower    the new tmax. guard.lua removes this field when a client reports a longer MaxTTL
--   since    microsecond of begin
--   lowered  the tmax that finish has stored last
local call, format, max = redis.call, string.format, math.max
local now = call('TIME')
local micros = tonumber(now[1]) * 1000000 + tonumber(now[2])
local META, step, target = KEYS[1], ARGV[1], tonumber(ARGV[2])

local run = string.match(call('INFO', 'server'), 'run_id:(%w+)')
if not run then
  return {err = 'ERR INFO does not report run_id'}
end
local known = call('HMGET', META, 'tmax', 'lower', 'since', 'cur', 'prev', 'floor', 'open')

local function number(i)
  return tonumber(known[i] or 0)
end

local tmax, open, passed = number(1), known[7] == run, -1
if step == 'begin' then
  call('HSET', META, 'lower', ARGV[2], 'since', format('%.0f', micros))
  passed = 0
elseif known[2] == ARGV[2] and number(3) <= micros then
  passed = micros - number(3)
end
if step == 'finish' and open and passed >= tonumber(ARGV[3]) and passed >= 1000 * tmax then
  if tmax > target then
    -- The length of periods changes, so the counter bounds of the old periods move to floor; see tokens.lua.
    call('HSET', META, 'tmax', ARGV[2], 'period', format('%.0f', math.floor(micros / (1000 * target))),
      'cur', '0', 'prev', '0', 'floor', format('%.0f', max(number(4), number(5), number(6))), 'lowered', ARGV[2])
    tmax = target
  end
  call('HDEL', META, 'lower', 'since')
end
return {tmax, passed, open and 1 or 0}
