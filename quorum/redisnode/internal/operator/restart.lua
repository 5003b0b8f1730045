-- restart.lua: after a planned restart, open this server for votes at once if it has forgotten nothing.
--
-- The server's last write before it saves its data and stops is a random number. A data file that contains the number
-- therefore contains all earlier writes.
--
-- KEYS[1]  redlock:meta
-- ARGV[1]  step: look, seal, drop or accept
-- Additional arguments:
-- ARGV[2]  seal, drop, accept: the number
-- ARGV[3]  seal, accept: run_id of the only process in which the step may take effect
-- ARGV[4]  accept: master_replid of the process that has written the number
--
--   look    changes nothing, but fails if the user or the server may not write.
--   seal    writes the number if the server votes. SAVE and the end of the process must follow before any other command.
--   drop    removes the number.
--   accept  opens the server for votes if it has the number, and removes it. The caller never accepts a number in two
--           processes: a later process may load the same file, which lacks the locks that the first process has granted.
--
-- Returns {run, line, open, tmax, s, us}: the run_id and the master_replid of this process; 1 if the server votes; the
-- longest MaxTTL of any client in milliseconds; and TIME.
--
-- Field of redlock:meta, besides those of guard.lua:
--   forgot  holds the number. guard.lua and reconfigure.lua, also in older releases, remove or replace it whenever
--           they open or drain a server. So if another client opens the server first, there is no number left to accept
local call = redis.call
local now = call('TIME')
local META, step, number = KEYS[1], ARGV[1], ARGV[2]

local run = string.match(call('INFO', 'server'), 'run_id:(%w+)')
local replication = call('INFO', 'replication')
local line = string.match(replication, 'master_replid:(%w+)') or ''
local former = string.match(replication, 'master_replid2:(%w+)') or ''
if not run then
  return {err = 'ERR INFO does not report run_id'}
end
local known = call('HMGET', META, 'open', 'forgot', 'tmax', 'line')
-- A changed master_replid2 means that this server has replicated another server; see guard.lua.
local open = known[1] == run and (known[4] == former or not string.find(former, '[^0]'))

if step == 'look' and open then
  call('HDEL', META, '')
  call('HSET', META, 'open', run)
elseif step == 'seal' and open and run == ARGV[3] then
  call('HSET', META, 'forgot', number)
elseif step == 'drop' and known[2] == number then
  call('HDEL', META, 'forgot')
elseif step == 'accept' and not open and run == ARGV[3] and known[1] and known[2] == number
  and string.find(replication, 'role:master') and (former == ARGV[4] or not string.find(former, '[^0]')) then
  call('HSET', META, 'run', run, 'born', string.format('%.0f', now[1] * 1000000 + now[2]), 'open', run, 'line', former)
  call('HDEL', META, 'forgot')
  open = true
end
return {run, line, open and 1 or 0, tonumber(known[3] or 0), tonumber(now[1]), tonumber(now[2])}
