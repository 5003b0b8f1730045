-- term.lua: track the term of a replicated group, which is a period in which one primary has had an unbroken history with
-- a majority of the group. A client calls this script when it connects, and after every batch whose answers the replicas must
-- confirm. The batch counts only if the script returns the same ID as before the batch. term.lua is a script of its own, not
-- part of the batch script. Package quorum/termmodel checks its rules exhaustively.
--
-- When a term begins, the script puts the group into quarantine (see guard.lua): another primary may have granted locks that
-- this one does not know. The ID consists of these fields of INFO, and a change of any of them can begin a term:
--   master_replid               a promotion, a restart, or a Cluster slot that has moved here
--   evicted_keys                a lock may have been evicted
--   sync_full, sync_partial_ok  a replica has connected. It may have been a primary meanwhile, or have restarted from a
--                               snapshot and so have forgotten that
--
-- A replica that connects begins no term if a majority has stayed attached, because no other primary can have confirmed a lock
-- then. Links that are merely listed may be half open, so the script writes a canary, which enough old links have to
-- acknowledge. A link is old if it was there when the counters were last stored. Until the canary is verified, the term is
-- pending, and clients count only the answers that a quarantine would allow.
--
-- Every call also begins a term while the slot of a Cluster tag is migrating. If the migration is abandoned, the locks that have
-- moved are missing here, although the ID is the same.
--
-- The promoted replica of a pair is the heir: it works alone, without confirmations, until a replica has acknowledged
-- something. Otherwise a failover would restore nothing. No other server can confirm locks meanwhile, because it would need
-- the heir as its replica. So the first replica that connects to a lone heir starts no quarantine.
--
-- KEYS[1]  redlock:meta, or redlock:{tag}:meta
-- ARGV[1]  the number of replicas that the client has declared
-- ARGV[2]  "1" if the client is an observer, which takes no locks. If the node has ever voted, the script then writes
--          nothing, so that a diagnostic tool cannot start a quarantine, or deny the role of heir with a wrong number of
--          replicas. On a new node, an observer starts the first term, so that its quarantine passes before clients arrive
--
-- Returns {id, needed, online, members, working, cause, pending, avoidable, repeats, duplicates, latest, silent}, or the
-- error READONLY on a replica:
--   id         the ID
--   needed     how many replicas must confirm a batch
--   online     how many replicas are online
--   members    how many of them count towards the declared number
--   working    how many of them have acknowledged something, and are not silent
--   cause      why the latest quarantine began, as an index of CAUSES; 0 if that is unknown. A term that begins during a
--              quarantine restarts it, but does not change its cause
--   pending    the cause to report for a new term that may be due; 0 if none is
--   avoidable  1 if a canary can still avert the pending term
--   repeats    how many terms in a row have begun with the latest event, each within REPEAT_WINDOW of the next and the last one of now
--   duplicates how many responsive replicas are not counted, because another one has the same address
--   latest     the event that began the latest term, if that differs from cause; otherwise 0
--   silent     how many of the online replicas have shown no sign of life for several seconds
--
-- Fields of KEYS[1], which clients with a plain URL ignore:
--   primary  run_id of the process that wrote these fields; empty while more replicas are online than are declared
--   replid   master_replid of that process
--   syncs    sync_full and sync_partial_ok
--   evicted  evicted_keys
--   alone    "1" while that process is a lone heir, else "0"
--   beat     when this script last ran there, in microseconds since 1970 and to within half a second
--   forks    master_replid and total_forks, from a moment when syncs was current and no snapshot was running; or empty
--   probe    the ID under which the canary was written, master_repl_offset before the canary, and the time
--   cause    the stored ID, and why the quarantine began. Older clients change the ID without this field, which makes it void
--   repeats  the event that began the latest term, how many terms in a row have had it, and when the latest began. Only for diagnosis
--   write    set by the client before WAIT, which from Redis 7.2 on covers only the connection's own writes
local call, find, match, format = redis.call, string.find, string.match, string.format
local META, declared, isObserver = KEYS[1], tonumber(ARGV[1]), ARGV[2] == '1'
local BEAT_INTERVAL, MIN_HEIR_AGE, CANARY_TIMEOUT = 500000, 2000000, 2000000 -- microseconds
local REPEAT_WINDOW = 600000000 -- microseconds
local QUARANTINE_PER_MAX_TTL = 1100 -- microseconds per millisecond of MaxTTL, with a margin for drift
local MAX_LAG = 3 -- seconds without a sign of life, after which a link is silent
local CAUSES = {'first-use', 'new-primary', 'eviction', 'reconnection', 'statistics-reset', 'slot-migration'}
local FIRST_USE, NEW_PRIMARY, EVICTION, RECONNECTION, STATISTICS_RESET, SLOT_MIGRATION = 1, 2, 3, 4, 5, 6

local function optionalField(info, name)
  local _, colon = find(info, '\n' .. name .. ':', 1, true)
  return colon and match(info, '^[%w-]+', colon + 1)
end

local function field(info, name)
  return optionalField(info, name) or error({err = 'ERR INFO does not report ' .. name})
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
local micros, needed = now[1] * 1000000 + now[2], math.ceil(declared / 2)
local replid, evicted = field(replication, 'master_replid'), field(stats, 'evicted_keys')
local syncs = field(stats, 'sync_full') .. '+' .. field(stats, 'sync_partial_ok')
local id = replid .. ' ' .. evicted .. ' ' .. syncs

-- links has the replicas' connections in the order of attachment. A replica whose old connection is half open is listed twice,
-- so replicas are counted by address. Redis lists a replica as online, with offset 0, while it loads the snapshot.
local links, isOnline, isHeard, isWorking = {}, {}, {}, {}
local online, heard, working, duplicates, acknowledged = 0, 0, 0, 0, false
for address, state, rest in string.gmatch(replication, 'ip=([^,]*,port=%d+),state=([%w_]*)([^\r\n]*)') do
  local offset, lag = tonumber(match(rest, ',offset=(%d+)') or nil), tonumber(match(rest, ',lag=(%-?%d+)') or nil)
  local responsive = state == 'online' and (lag or 0) <= MAX_LAG
  links[#links + 1] = {address = address, state = state, offset = lag and offset, responsive = responsive}
  if state == 'online' and not isOnline[address] then
    online, isOnline[address] = online + 1, true
  end
  if responsive and not isHeard[address] then
    heard, isHeard[address] = heard + 1, true
  elseif responsive then
    duplicates = duplicates + 1
  end
  if responsive and offset ~= 0 and not isWorking[address] then
    working, isWorking[address] = working + 1, true
  end
  acknowledged = acknowledged or state == 'online' and offset ~= 0
end
-- A silent replica may have been promoted. It is left out only if all silent ones together could confirm nothing.
local members = online
if declared >= 2 and online - heard <= needed then
  members = heard
end

local primary, storedReplid, storedSyncs, storedEvicted, storedAlone, beat, open, storedForks, canary, storedCause, storedRepeats,
  born, tmax = unpack(call('HMGET', META, 'primary', 'replid', 'syncs', 'evicted', 'alone', 'beat', 'open', 'forks', 'probe', 'cause',
  'repeats', 'born', 'tmax'))
local wasAlone, hasPrimary = storedAlone == '1', (primary or '') ~= ''
local mayWrite = not isObserver or not open
beat = tonumber(beat or nil) or 0

local run, mayBeAlone, hasMovedHere = primary, wasAlone, false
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
    -- On a Cluster, fields that came neither from the predecessor nor from a snapshot have come with their slot.
    hasMovedHere = find(META, '{', 1, true) and storedReplid ~= optionalField(replication, 'master_replid2') and started < beat
  end
end
local alone = mayBeAlone and not acknowledged
if members > declared then
  run = '' -- two of these replicas could both become heirs
end

local forks = optionalField(stats, 'total_forks')
forks = forks and replid .. ' ' .. forks

-- oldOffsets returns the acknowledged offsets of the old links that can be expected to acknowledge a canary. full and partial
-- are the numbers of synchronizations since the counters were stored. Each has added one link at the end of the list, so all
-- links before those are old. If a new link has left again, an old one is mistaken for new, which is safe.
local function oldOffsets(full, partial)
  -- Redis 8 lists a link in the state wait_bgsave before it counts the link, which would make a new link look old. So such
  -- links are left out. If no snapshot has run, no full synchronization has got beyond that state.
  local version = tonumber(optionalField(call('INFO', 'server'), 'redis_version') or nil)
  local listsEarly = not version or version >= 8
  if listsEarly and forks and forks == storedForks then
    full = 0
  end
  local counted, newest = {}, {}
  for _, link in ipairs(links) do
    if not link.offset then
      return {}
    end
    newest[link.address] = link
    if link.state ~= 'wait_bgsave' or not listsEarly then
      counted[#counted + 1] = link
    end
  end
  local offsets = {}
  for i = 1, #counted - full - partial do
    local link = counted[i]
    if link.responsive and newest[link.address] == link then -- the link is half open if its replica has a newer one
      offsets[#offsets + 1] = link.offset
    end
  end
  return offsets
end

-- judgeReconnection returns why a term is pending after the counters have changed, or nil if a majority has stayed attached.
-- The second result is true if a canary can still show that, and the third if that canary has to be written.
local function judgeReconnection()
  local full, partial = match(storedSyncs or '', '^(%d+)%+(%d+)$')
  full = field(stats, 'sync_full') - (full or math.huge)
  partial = field(stats, 'sync_partial_ok') - (partial or math.huge)
  if full < 0 or partial < 0 then
    return STATISTICS_RESET
  end
  local offsets = oldOffsets(full, partial)
  -- An observer that writes must not judge a majority, because it may have declared too few replicas.
  if #offsets < needed or needed == 0 or members > declared or wasAlone or isObserver and mayWrite
    or not optionalField(replication, 'master_repl_offset') then
    return RECONNECTION
  end
  local canaryID, canaryOffset, canaryTime = match(canary or '', '^(.*) (%d+) (%d+)$')
  if canaryID ~= id then
    return RECONNECTION, true, true
  end
  local acks = 0
  for _, offset in ipairs(offsets) do
    acks = acks + (offset > tonumber(canaryOffset) and 1 or 0)
  end
  if acks >= needed then
    return nil
  end
  return RECONNECTION, math.abs(micros - canaryTime) <= CANARY_TIMEOUT
end

local pending, avoidable, lacksCanary
if storedReplid ~= replid then
  pending = storedReplid and (hasMovedHere and SLOT_MIGRATION or NEW_PRIMARY) or FIRST_USE
elseif storedEvicted ~= evicted then
  pending = tonumber(evicted) < (tonumber(storedEvicted or nil) or 0) and STATISTICS_RESET or EVICTION
elseif isMigrating() then
  pending = SLOT_MIGRATION
elseif storedSyncs ~= syncs and not (wasAlone and declared == 1) then
  pending, avoidable, lacksCanary = judgeReconnection()
end

local function causeNamed(name)
  for index, known in ipairs(CAUSES) do
    if name == known then
      return index
    end
  end
  return 0
end

local causeID, causeName = match(storedCause or '', '^(.*) (%S+)$')
local cause = causeID == format('%s %s %s', storedReplid or '', storedEvicted or '', storedSyncs or '') and causeNamed(causeName) or 0

local latest, repeats, latestAt = match(storedRepeats or '', '^(%S+) (%d+) (%d+)$')
local sinceLatest = latestAt and math.abs(micros - latestAt) or math.huge
latest, repeats = causeNamed(latest), sinceLatest <= REPEAT_WINDOW and tonumber(repeats) or 0

-- A quarantine that is still running keeps its cause, so that a consequence, such as the replicas that attach after a failover,
-- does not hide it. That affects only the report. On a new primary, an observer's call of guard.lua may have closed the server
-- already, which says nothing about an earlier quarantine.
local keepsCause = cause ~= 0 and (not open or open == '0') and sinceLatest < QUARANTINE_PER_MAX_TTL * (tonumber(tmax or nil) or math.huge)
  and (storedReplid == replid or (tonumber(born or nil) or 0) <= beat)

-- A full server refuses HSET only as the first write of a script, so both branches begin their writes with HDEL.
if mayWrite and lacksCanary then
  call('HDEL', META, 'probe')
  call('HSET', META, 'probe', format('%s %s %.0f', id, field(replication, 'master_repl_offset'), micros))
elseif mayWrite and not avoidable then
  local changed = pending or run ~= primary or storedSyncs ~= syncs or alone ~= wasAlone
  -- Check for the end of a snapshot in every call, because a replica whose synchronization has failed returns at once.
  if forks and forks ~= storedForks then
    local persistence = redis.pcall('INFO', 'persistence') -- a service need not have this section
    forks = type(persistence) == 'string' and optionalField(persistence, 'rdb_bgsave_in_progress') == '0' and forks
  end
  if changed or forks and forks ~= storedForks or math.abs(micros - beat) > BEAT_INTERVAL then
    call('HDEL', META, 'probe')
    if pending then
      call('HSET', META, 'born', format('%.0f', micros))
      if open then
        call('HSET', META, 'open', '0')
      end
      -- Every call during a slot migration begins a term, but they all belong to one event.
      repeats = latest == pending and pending ~= SLOT_MIGRATION and repeats + 1 or 1
      call('HSET', META, 'repeats', format('%s %d %.0f', CAUSES[pending], repeats, micros))
      cause, latest, pending = keepsCause and cause or pending, pending, nil
    end
    call('HSET', META, 'primary', run, 'replid', replid, 'syncs', syncs, 'evicted', evicted, 'alone', alone and '1' or '0',
      'beat', format('%.0f', micros), 'forks', forks or '', 'cause', id .. ' ' .. (CAUSES[cause] or 'unknown'))
  end
end

if alone and declared == 1 then
  id, needed = replid .. ' ' .. evicted .. ' alone', 0
end
return {id, needed, online, members, working, cause, pending and (keepsCause and cause or pending) or 0, avoidable and 1 or 0,
  cause ~= 0 and repeats or 0, duplicates, cause ~= 0 and latest ~= cause and latest or 0, online - heard}
