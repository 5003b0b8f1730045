-- reclaim.lua: take over pending entries that have been idle for too long. Entries that have reached the maximum number of
-- deliveries, because their consumers died each time, are moved to the dead letters instead.
--
-- KEYS[1]  stream
-- KEYS[2]  stream of dead letters
-- KEYS[3]  search key, unless ARGV[12] is 0. While it exists, other consumers do not search for idle entries
-- last two, if needed: see index.lua
--
-- ARGV[1]      group
-- ARGV[2]      consumer that takes the entries over
-- ARGV[3]      minimum idle time in milliseconds
-- ARGV[4]      cursor: '-', or next from the previous call
-- ARGV[5]      number of pending entries to examine
-- ARGV[6]      maximum number of entries to take
-- ARGV[7]      maximum number of deliveries of an entry
-- ARGV[8]      delivery count from which an entry is a suspect: a task that may be crashing its consumers
-- ARGV[9]      maximum number of suspects to take
-- ARGV[10]     examine only the entries of this consumer; '' for all consumers
-- ARGV[11]     1 to count a new delivery; 0 if the entries were already delivered to the caller, but the reply was lost
-- ARGV[12]     TTL of the search key in milliseconds
-- ARGV[13...]  ids to skip, because the caller is working on them
--
-- Returns {next, taken, dead, gone, left, wait}:
--         next    cursor for the next call, '' at the end. A call returns early if it has taken ARGV[6] entries, if entries
--                 are large, or if the next entry needs the index and the call has not declared it
--         taken   the entries taken over, a list of {id, deliveries, fields}
--         dead    the new dead letters, a list of {id, deliveries, {last consumer, task's id}}
--         gone    the ids of pending entries that had been deleted, and are now acknowledged
--         left    1 if idle suspects were left because of ARGV[9], otherwise 0
--         wait    milliseconds until the next search is due, or 0 if the call has no search key or is not the first of a search
--
-- Not retry-safe. If the reply is lost, the caller owns the entries without knowing, and must recover them by passing its
-- own name as ARGV[10]. Recovery must not count as a delivery, because no consumer has died. Replies can be lost many times
-- in a row: after a stall, the server runs all calls that timed out in the meantime.
local stream, group, consumer = KEYS[1], ARGV[1], ARGV[2]
local min_idle, room = tonumber(ARGV[3]), tonumber(ARGV[6])
local max_deliveries, suspect_from, suspects = tonumber(ARGV[7]), tonumber(ARGV[8]), tonumber(ARGV[9])
local increment, interval = tonumber(ARGV[11]), tonumber(ARGV[12])
local search_key = interval > 0 and KEYS[3]
local last = string.match(ARGV[4], '^%((%d+%-%d+)$')
local from = last and after(last) ~= last and after(last) or ARGV[4] -- miniredis has no exclusive ranges in XPENDING
local pending_args = {stream, group, 'IDLE', min_idle, from, '+', ARGV[5]}
if ARGV[10] ~= '' then
  pending_args[8] = ARGV[10]
end
local busy = {}
for i = 13, #ARGV do
  busy[ARGV[i]] = true
end

-- Only the consumer that sets the search key searches. If SET fails, because the server is out of memory, every consumer
-- searches.
if search_key and ARGV[4] == '-' and not redis.pcall('SET', search_key, '', 'NX', 'PX', ARGV[12]) then
  return {'', {}, {}, {}, 0, math.min(redis.call('PTTL', search_key) + 1, interval)}
end

local suspects_left = false
local taken, dead, gone = {}, {}, {}

-- may_end reports whether this call can end a task. If the task is in the index and the call has not declared the index,
-- there are two cases. If the script already has results, may_end returns false, and the script returns those results.
-- Otherwise the script fails with NOINDEX, and the caller repeats the call with the index.
local function may_end(fields)
  if is_indexed(fields) and lacks_index(stream) then
    if #taken + #dead + #gone > 0 then
      return false
    elseif search_key then
      redis.call('DEL', search_key)
    end
  end
  prepare_index(stream, fields)
  return true
end

-- expire_canceled ends a canceled task, unless its marker (the pseudo-consumer that stands for the task) shows that its
-- handler still runs. Like take, it returns false if the script must return before it can handle this entry.
local function expire_canceled(id)
  local marker = marker_of(stream, group, id) or {idle = min_idle, fields = {}}
  if marker.idle < min_idle then
    return true
  elseif not may_end(marker.fields) then
    return false
  end
  leave(stream, marker.fields, id, group)
  forget_canceled(stream, group, id)
  gone[#gone + 1] = id
  return true
end

local function take(id, holder, count)
  if suspects <= 0 and count + increment >= suspect_from and count + increment <= max_deliveries and holder ~= CANCELED then
    suspects_left = true -- without reading the entry: the caller searches again after each suspect
    return true
  end
  local fields = read_entry(stream, id)
  local deliveries = fields and count + earlier_deliveries(fields) -- not counting the delivery to this caller
  charge(size(fields or {}))
  if not fields and holder == CANCELED then
    return expire_canceled(id)
  elseif not fields then
    redis.call('XACK', stream, group, id)
    gone[#gone + 1] = id
  elseif deliveries + increment > max_deliveries then
    if not may_end(fields) then
      return false
    end
    leave(stream, fields, id, group)
    add_dead_letter(stream, KEYS[2], group, holder, id, fields, deliveries, 'max_deliveries', '')
    settle(stream, group, id)
    dead[#dead + 1] = {id, deliveries, {holder, field(fields, 'task') or id}}
  elseif deliveries + increment < suspect_from or suspects > 0 then
    redis.call('XCLAIM', stream, group, consumer, 0, id, 'RETRYCOUNT', count + increment, 'JUSTID')
    taken[#taken + 1] = {id, count + increment, fields}
    room = room - 1
    if deliveries + increment >= suspect_from then
      suspects = suspects - 1
    end
  else
    suspects_left = true
  end
  return true
end

local page = redis.call('XPENDING', unpack(pending_args))
if #page > 0 then
  check_settle_rights(stream, group)
end
local seen = 0
while seen < #page and copied_bytes < MAX_COPY_BYTES and room > 0 do
  local p = page[seen + 1]
  if not busy[p[1]] and not take(p[1], p[2], p[4]) then
    break
  end
  seen = seen + 1
end

-- last_expiry is the time until the last entry expires among those that have missed an extension and will expire soon.
local last_expiry = 0

-- Redis measures idle times with its wall clock. After the clock was set back, the entry of a dead consumer shows an idle
-- time of 0 until the clock has caught up. So every entry with an idle time of 0 is claimed again for the same consumer and
-- with the same count, which restarts its idle time from now. For an entry that is in use, this changes nothing.
if search_key and ARGV[4] == '-' and room > 0 then
  for _, p in ipairs(redis.call('XPENDING', stream, group, '-', '+', 2000)) do
    if p[3] == 0 and p[2] ~= CANCELED then
      redis.call('XCLAIM', stream, group, p[2], 0, p[1], 'RETRYCOUNT', p[4], 'JUSTID')
    elseif p[3] == 0 then -- canceled: XCLAIM would drop the deleted entry, so use the idle time of its marker
      local marker = marker_of(stream, group, p[1])
      if not marker or marker.idle == 0 then
        set_marker(stream, group, p[1], CANCELED, {})
      else
        expire_canceled(p[1])
      end
    elseif p[3] > min_idle / 2 and min_idle - p[3] < 2 * interval then
      last_expiry = math.max(last_expiry, min_idle - p[3])
    end
  end
end
commit()

local next_cursor = ''
if seen > 0 and (seen < #page or #page == tonumber(ARGV[5])) then
  next_cursor = '(' .. page[seen][1]
end
local wait = ARGV[4] == '-' and interval or 0
if search_key and (suspects_left or room <= 0) then
  redis.call('DEL', search_key) -- entries may be left, so every consumer with a free worker should search
elseif last_expiry > 0 then
  -- The entries of a dead consumer expire at slightly different times. Time the next search so that it finds all of them, or
  -- none: a search in between would leave the rest waiting behind newer tasks for a whole interval.
  wait = last_expiry <= interval and last_expiry or math.ceil(last_expiry / 2)
  redis.pcall('SET', search_key, '', 'PX', wait)
end
return {next_cursor, taken, dead, gone, suspects_left and 1 or 0, wait}
