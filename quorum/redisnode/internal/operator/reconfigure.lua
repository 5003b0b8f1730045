-- reconfigure.lua: move this server from one fleet to another, once every lock granted in the old one has expired.
--
-- KEYS[1]  redlock:meta
-- ARGV[1]  step: look, drain, count or settle
-- ARGV[2]  target: an ID for this reconfiguration, the same in all steps and on all servers
-- Additional argument of drain:
-- ARGV[3]  the longest MaxTTL that the caller knows of, in milliseconds
-- Additional arguments of settle:
-- ARGV[3]  number of nodes of the new fleet
-- ARGV[4]  the waiting period, in microseconds, in which no lock may have been granted or extended
-- ARGV[5]  upper bound of all tokens so far
-- ARGV[6...]  fields in which to store the number of nodes, cfg or cfg:<namespace>; existing size fields are always set
--
--   look    changes nothing.
--   drain   sets the fleet's size to 0, which matches no client: new clients are refused, and connected clients get no votes.
--           The caller then closes their connections, since they could still extend locks.
--   count   starts the waiting period, unless it has started in this process already. A process that has restarted may have
--           loaded a snapshot from before it was opened, and have lost locks that it has granted since.
--   settle  opens the server for votes in the new fleet, if it was drained for this target and the waiting period is over.
--
-- Returns {phase, passed, tmax, top, open, s, us, field, size, field, size, ...}: phase is 0 if this change has not begun
-- here, 1 drained, 2 counting, 3 settled; the microseconds since count in this process, or 0; the greater of tmax and longest;
-- an upper bound of all counters stored here; 1 if the server votes; TIME; and the size of each fleet that the server
-- knows.
--
-- Every step is idempotent.
--
-- Fields of redlock:meta, besides those of guard.lua:
--   moving   target for which the server was drained
--   longest  the greatest MaxTTL of drain, in case the servers that have stored it as tmax lose their data
--   counted  microsecond at which the waiting period began
--   counter  run_id of the process in which the waiting period began
--   settled  target for which the server was last opened
local call, format, max = redis.call, string.format, math.max
local now = call('TIME')
local micros = tonumber(now[1]) * 1000000 + tonumber(now[2])
local META, step, target = KEYS[1], ARGV[1], ARGV[2]

local function read()
  local fields, flat = {}, call('HGETALL', META)
  for i = 1, #flat, 2 do
    fields[flat[i]] = flat[i + 1]
  end
  return fields
end

local function whole(text)
  local n = text and tonumber(text) or 0
  if n % 1 ~= 0 or n < 0 or n >= 2^53 then
    error({err = 'ERR redlock:meta is not a whole number below 2^53'})
  end
  return n
end

local function resize(fields, size)
  for field in pairs(fields) do
    if field == 'cfg' or string.sub(field, 1, 4) == 'cfg:' then
      call('HSET', META, field, size)
    end
  end
end

local known = read()
local run = string.match(call('INFO', 'server'), 'run_id:(%w+)')
if not run then
  return {err = 'ERR INFO does not report run_id'}
end

if step ~= 'look' then
  call('HDEL', META, '') -- a no-op that checks the permission for HDEL, so that no step fails halfway
end
local counts = known.counted and known.counter == run
if step == 'drain' then
  call('HSET', META, 'longest', format('%.0f', max(whole(known.longest), whole(ARGV[3]))))
end
if step == 'drain' and known.moving ~= target then
  resize(known, '0')
  call('HSET', META, 'cfg', '0', 'moving', target, 'forgot', '1')
  call('HDEL', META, 'open', 'counted', 'settled')
elseif step == 'count' and known.moving == target and (not counts or whole(known.counted) > micros) then
  call('HSET', META, 'counted', format('%.0f', micros), 'counter', run)
elseif step == 'settle' and known.moving == target and counts then
  local wait = whole(ARGV[4])
  if wait >= 1000 * max(whole(known.tmax), whole(known.longest)) and micros - whole(known.counted) >= wait then
    resize(known, ARGV[3])
    for i = 6, #ARGV do
      call('HSET', META, ARGV[i], ARGV[3])
    end
    call('HSET', META, 'run', run, 'born', format('%.0f', micros), 'open', run, 'settled', target,
      'floor', format('%.0f', max(whole(known.floor), whole(ARGV[5]))))
    call('HDEL', META, 'forgot', 'moving', 'longest', 'counted', 'counter', 'line')
  end
end

known = read()
counts = known.counted and known.counter == run
local phase = known.settled == target and 3 or known.moving == target and (counts and 2 or 1) or 0
local passed = phase == 2 and max(micros - whole(known.counted), 0) or 0
local reply = {phase, passed, max(whole(known.tmax), whole(known.longest)), max(whole(known.cur), whole(known.prev), whole(known.floor)),
  known.open == run and 1 or 0, tonumber(now[1]), tonumber(now[2])}
for field, size in pairs(known) do
  if field == 'cfg' or string.sub(field, 1, 4) == 'cfg:' then
    reply[#reply + 1] = field
    reply[#reply + 1] = whole(size)
  end
end
return reply
