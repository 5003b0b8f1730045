-- guard.lua: the server's side of the restart guard. A server that may have forgotten locks must not vote until those locks
-- have expired. This script returns the server's guard state and updates the stored part of it. If the client requests it
-- and the quarantine is over, the script also opens the server for votes. It is a script of its own, not part of the batch
-- script; quarantine.lua checks the stored state on each vote.
--
-- KEYS[1]  redlock:meta, or redlock:{tag}:meta
-- ARGV[1]  the hash field for the size of the client's fleet (its set of nodes): cfg, or cfg:<namespace>
-- ARGV[2]  the number of nodes that the client is configured with
-- ARGV[3]  the client's MaxTTL in milliseconds
-- ARGV[4]  any of these letters:
--            t  trust persistence: a server that has restarted from its append-only file stays open for votes
--            o  the client has seen the server open
--            l  the client is an observer: do not store its fleet size and MaxTTL, ignore its t, and never open the server
-- Additional arguments to open the server:
-- ARGV[5]  run, from the earlier reply on which the client has based its decision
-- ARGV[6]  born, from the same reply
-- ARGV[7]  the length of the quarantine, in microseconds since born; 0 if no lock can be held
-- ARGV[8]  upper bound of all tokens issued so far
--
-- Returns {run, born, up, flags, tmax, size, top, s, us, lowered, replicas, raised}:
--   run, born  see the fields below
--   up         the uptime in seconds, or 0 if the clock was set back to before the start of the process
--   flags      the sum of 1 if the server votes, 2 if it remembers having voted, 4 if it has forgotten having voted, and 8
--              if it has evicted keys
--   tmax       the longest MaxTTL of any client, in milliseconds
--   size       the number of nodes in the fleet
--   top        an upper bound of all token counters on this server
--   s, us      TIME
--   lowered    the tmax that lower.lua has stored last, or 0
--   replicas   the number of connected replicas
--   raised     the previous tmax, or 0 if there was none; left out unless this call has raised tmax
-- If ARGV[2] differs from the stored size, the script returns only {size} and writes nothing.
--
-- The script is idempotent: a retry finds what the first call has written.
--
-- Fields of redlock:meta, which has no TTL, besides the fields in tokens.lua:
--   run     run_id of the server process in which this script ran last
--   born    microsecond of the first call in that process, or of the first call after the data was lost
--   open    run_id of the process that was last opened for votes; a process votes only if this is its own run_id. The field
--           is set to 0 when the script runs in another process. That keeps the first process from voting if it gets this
--           hash back later, since the other process may have granted locks meanwhile. If an observer is the first to
--           call after a restart from the append-only file, the field is set to kept:<run_id> instead. The policy of the first
--           client that acquires locks then decides between run_id and 0
--   line    master_replid2 from INFO, which changes when the process has replicated another server and is a master again
--   forgot  exists if a client has seen the server open, and the server has lost its data since
--   cfg, cfg:<namespace>  number of nodes of a fleet; 0 if the server was removed from the fleet
local call, format, max = redis.call, string.format, math.max
local now = call('TIME')
local seconds, fraction = tonumber(now[1]), tonumber(now[2])
local micros = seconds * 1000000 + fraction
local META = KEYS[1]

local function whole(text)
  local n = text and tonumber(text) or 0
  if n % 1 ~= 0 or n < 0 or n >= 2^53 then
    error({err = 'ERR ' .. META .. ' is not a whole number below 2^53'})
  end
  return n
end

local info = call('INFO', 'server')
local run, up = string.match(info, 'run_id:(%w+)'), string.match(info, 'uptime_in_seconds:(-?%d+)')
if not run or not up then
  return {err = 'ERR INFO does not report run_id and uptime_in_seconds'}
end
local replication = call('INFO', 'replication')
local line = string.match(replication, 'master_replid2:(%w+)') or ''

local known = call('HMGET', META, 'run', 'born', 'open', 'forgot', 'tmax', 'cur', 'prev', 'floor', ARGV[1], 'line', 'cfg',
  'lowered', 'lower')
local before, born, open, forgot, size = known[1], whole(known[2]), known[3], known[4], known[9]
local tmax, cur, prev, floor = whole(known[5]), whole(known[6]), whole(known[7]), whole(known[8])
if not size and known[11] == '0' then
  size = '0' -- the server was removed from its fleet, which also applies to namespaces that it has not seen yet
end
if size and size ~= ARGV[2] then
  return {tonumber(size)}
end
local knew, looks = string.find(ARGV[4], 'o'), string.find(ARGV[4], 'l')

-- A new master_replid2 means that the data was replaced. The exception is all zeros: Redis resets the ID when a server gets
-- its first replica, and the data stays the same.
local replaced = before == run and known[10] and known[10] ~= line and string.find(line, '[^0]')
local isNew, undecided = before ~= run or replaced, 'kept:' .. run
-- kept is true if the server may have all its data, and no client has yet decided whether to rely on that.
local kept = open == undecided and not isNew
if before and before ~= run and (open == before or open == 'kept:' .. before) then
  kept = string.find(call('INFO', 'persistence'), 'aof_enabled:1')
end
local trusted = kept and not looks and string.find(ARGV[4], 't')

-- Ending a quarantine needs HDEL. This no-op makes a client that may not use it fail now, instead of waiting forever.
if open ~= run and not looks and not trusted then
  call('HDEL', META, '')
end

if not size and not looks then
  call('HSET', META, ARGV[1], ARGV[2])
end
if isNew and not trusted or born > micros or not known[2] then
  born = micros
  call('HSET', META, 'run', run, 'born', format('%.0f', born))
end
if open and (isNew or kept and not looks) then
  open = trusted and run or kept and looks and undecided or '0'
  call('HSET', META, 'run', run, 'open', open)
end
if known[10] ~= line then
  call('HSET', META, 'line', line)
end
if knew and not open and not forgot then
  forgot = '1'
  call('HSET', META, 'forgot', forgot)
end
local longest, raised = whole(ARGV[3]), nil
if known[13] and whole(known[13]) < longest and not looks then
  call('HDEL', META, 'lower')
end
if longest > tmax and not looks then
  -- The length of periods changes, so the counter bounds of the old periods move to floor; see tokens.lua.
  raised = tmax
  tmax, floor = longest, max(floor, prev, cur)
  cur, prev = 0, 0
  call('HSET', META, 'tmax', format('%.0f', tmax), 'period', format('%.0f', math.floor(micros / (1000 * tmax))),
    'cur', '0', 'prev', '0', 'floor', format('%.0f', floor))
end

-- This condition mirrors rules.MayOpen.
if not looks and ARGV[5] == run and open ~= run and whole(ARGV[6]) == born then
  local wait = whole(ARGV[7])
  if wait == 0 or wait >= 1000 * tmax and micros - born >= wait then
    open, forgot, floor = run, false, max(floor, whole(ARGV[8]))
    call('HDEL', META, '') -- a no-op that checks the permission for HDEL before the server is opened
    call('HSET', META, 'open', open, 'floor', format('%.0f', floor))
    call('HDEL', META, 'forgot')
  end
end

local stats = redis.pcall('INFO', 'stats') -- only for a warning, so the guard must work without it
local evicted = type(stats) == 'string' and string.find(stats, 'evicted_keys:[1-9]')
local flags = (open == run and 1 or 0) + (open and 2 or 0) + (forgot and 4 or 0) + (evicted and 8 or 0)
return {run, born, max(tonumber(up), 0), flags, tmax, tonumber(ARGV[2]), max(cur, prev, floor), seconds, fraction,
  whole(known[12]), tonumber(string.match(replication, 'connected_slaves:(%d+)') or 0), raised}
