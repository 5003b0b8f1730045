-- trim.lua: delete entries that every group has finished, idle consumers without pending entries, and old dead letters.
--
-- KEYS[1]  newest fencing token    ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  stream                  ARGV[2]  idle time in milliseconds after which a consumer is deleted
-- KEYS[3]  stream of dead letters  ARGV[3]  id below which dead letters are deleted, '' for none
--                                  ARGV[4]  number of dead letters to keep, '' for all
--
-- Returns {entries, consumers, dead}  how many of each were deleted
--         {-1, newest}                the caller's token is outdated
--
-- An entry that is pending or unread in any group stays, and so do all later entries. A call deletes at most about ten
-- thousand entries of each stream and a thousand consumers, and leaves the rest to the next call.
--
-- Retry-safe.

local function to_map(list)
  local out = {}
  for i = 1, #list, 2 do
    out[list[i]] = list[i + 1]
  end
  return out
end

-- trim runs XTRIM, and returns the number of deleted entries. Only an approximate trim limits its work.
local function trim(stream, strategy, threshold)
  local deleted = redis.call('XTRIM', stream, strategy, '~', threshold)
  if deleted < 5000 then -- the approximate trim did not reach its limit, so little is left and an exact trim is cheap
    deleted = deleted + redis.call('XTRIM', stream, strategy, threshold)
  end
  return deleted
end

local entries, consumers, dead = 0, 0, 0
if redis.call('EXISTS', KEYS[2]) == 1 then
  local floor
  for _, each in ipairs(redis.call('XINFO', 'GROUPS', KEYS[2])) do
    local group = to_map(each)
    local keep = after(last_delivered(group['last-delivered-id']))
    if group.pending > 0 then
      keep = redis.call('XPENDING', KEYS[2], group.name)[2]
    end
    if not floor or less(keep, floor) then
      floor = keep
    end
    for _, info in ipairs(consumers < 1000 and redis.call('XINFO', 'CONSUMERS', KEYS[2], group.name) or {}) do
      local consumer = to_map(info)
      if consumers < 1000 and consumer.pending == 0 and consumer.idle >= tonumber(ARGV[2]) then
        redis.call('XGROUP', 'DELCONSUMER', KEYS[2], group.name, consumer.name)
        consumers = consumers + 1
      end
    end
  end
  if floor then
    entries = trim(KEYS[2], 'MINID', floor)
  end
end
if ARGV[3] ~= '' then
  dead = dead + trim(KEYS[3], 'MINID', ARGV[3])
end
if ARGV[4] ~= '' then
  dead = dead + trim(KEYS[3], 'MAXLEN', ARGV[4])
end
return {entries, consumers, dead}
