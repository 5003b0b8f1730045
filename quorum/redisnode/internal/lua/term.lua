-- term.lua: track the term of a replicated group, which is a period in which one primary has had an unbroken history with
-- its replicas. A client calls this script when it connects, and after every batch whose answers the replicas must confirm.
-- The batch counts only if the script returns the same term as before the batch. term.lua is a script of its own, not part
-- of the batch script. Package quorum/termmodel checks its rules exhaustively.
--
-- When the term changes, the script puts the group into quarantine (see guard.lua): another primary may have granted locks
-- that this one does not know. The term changes with
--   master_replid               a promotion, a restart, or a Cluster slot that has moved here
--   sync_full, sync_partial_ok  a replica has connected. It may have been a primary meanwhile, or have restarted from a
--                               snapshot and so have forgotten that
--   evicted_keys                a lock may have been evicted
--
-- The quarantine also restarts for as long as the slot of a Cluster tag is migrating. If the migration is abandoned, the locks
-- that have moved are missing here, although the term is the same.
--
-- The promoted replica of a pair is the heir: it works alone, without confirmations, until it has a replica again. Otherwise
-- a failover would restore nothing. No other server can confirm locks meanwhile, because it would need the heir as its
-- replica. So the first replica that connects to a lone heir starts no quarantine.
--
-- KEYS[1]  redlock:meta, or redlock:{tag}:meta
-- ARGV[1]  the number of replicas that the client has declared
-- ARGV[2]  "1" if the client is an observer, which takes no locks. If the node has ever voted, the script then writes
--          nothing, so that a diagnostic tool cannot start a quarantine, or deny the role of heir with a wrong number of
--          replicas. On a new node, an observer starts the first term, so that its quarantine passes before clients arrive
--
-- Returns {term, needed, online}: a string that identifies the term, how many replicas must confirm a batch, and how many
-- are online. On a replica, the script returns the error READONLY.
--
-- Fields of KEYS[1], which clients with a plain URL ignore:
--   primary  run_id of the process that wrote these fields; empty while more replicas are online than are declared
--   replid   master_replid of that process
--   syncs    sync_full and sync_partial_ok
--   evicted  evicted_keys
--   alone    "1" while that process is a lone heir, else "0"
--   beat     when this script last ran there, in microseconds since 1970 and to within half a second
--   write    set by the client before WAIT, which from Redis 7.2 on covers only the connection's own writes
local call, find, match = redis.call, string.find, string.match
local META, declared = KEYS[1], tonumber(ARGV[1])
local BEAT_INTERVAL, MIN_HEIR_AGE = 500000, 2000000 -- microseconds

local function field(info, name)
  local _, colon = find(info, '\n' .. name .. ':', 1, true)
  local value = colon and match(info, '^[%w-]+', colon + 1)
  if not value then
    error({err = 'ERR INFO does not report ' .. name})
  end
  return value
end

-- While a slot is migrating, a script may not touch a key of that slot that does not exist. Only a Cluster has a tag.
local function isMigrating()
  local reply = find(META, '{', 1, true) and redis.pcall('HMGET', META .. ':absent', '')
  return reply and reply.err and find(reply.err, 'non local key', 1, true)
end

local replication, stats, now = call('INFO', 'replication'), call('INFO', 'stats'), call('TIME')
if field(replication, 'role') ~= 'master' then
  return {err = 'READONLY the server is a replica'}
end
local micros = now[1] * 1000000 + now[2]
local replid, evicted = field(replication, 'master_replid'), field(stats, 'evicted_keys')
local syncs = field(stats, 'sync_full') .. '+' .. field(stats, 'sync_partial_ok')

-- A replica whose old connection is half open is listed twice, so count addresses.
local online, listed = 0, {}
for address in string.gmatch(replication, 'ip=([^,]*,port=%d+),state=online') do
  if not listed[address] then
    online, listed[address] = online + 1, true
  end
end

local primary, storedReplid, storedSyncs, storedEvicted, storedAlone, beat, open =
  unpack(call('HMGET', META, 'primary', 'replid', 'syncs', 'evicted', 'alone', 'beat', 'open'))
local wasAlone, hasPrimary = storedAlone == '1', (primary or '') ~= ''
beat = tonumber(beat or nil) or 0

local run, mayBeAlone = primary, wasAlone
if not hasPrimary or storedReplid ~= replid then
  local server = call('INFO', 'server')
  run = field(server, 'run_id')
  if run ~= primary then
    -- This process is the heir if the fields come from its direct predecessor, which was not alone. The start time shows
    -- that they came by replication, and not from a snapshot, which the old primary could have loaded as well.
    local started = micros - field(server, 'uptime_in_seconds') * 1000000
    mayBeAlone = declared == 1 and hasPrimary and not wasAlone
      and storedReplid == field(replication, 'master_replid2')
      and started + MIN_HEIR_AGE < beat
  end
end
local alone = mayBeAlone and online == 0

local reply = {replid .. ' ' .. evicted .. ' ' .. syncs, math.ceil(declared / 2), online}
if alone and declared == 1 then
  reply = {replid .. ' ' .. evicted .. ' alone', 0, online}
end
if ARGV[2] == '1' and open then
  return reply
end

local newTerm = storedReplid ~= replid or storedEvicted ~= evicted
  or storedSyncs ~= syncs and not (wasAlone and declared == 1)
if newTerm or isMigrating() then
  call('HSET', META, 'born', string.format('%.0f', micros))
  if open then
    call('HSET', META, 'open', '0')
  end
end
if online > declared then
  run = '' -- two of these replicas could both become heirs
end
if newTerm or run ~= primary or storedSyncs ~= syncs or alone ~= wasAlone or math.abs(micros - beat) > BEAT_INTERVAL then
  call('HSET', META, 'primary', run, 'replid', replid, 'syncs', syncs, 'evicted', evicted, 'alone', alone and '1' or '0',
    'beat', string.format('%.0f', micros))
end
return reply
