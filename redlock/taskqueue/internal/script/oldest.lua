-- oldest.lua: sample a queue's backlog. It estimates when the oldest unfinished task began to wait, in the stream or among the
-- delayed tasks, or counts the unread entries of the stream.
--
-- KEYS[1]  stream, or delayed tasks    ARGV[1]  'stream' or 'delayed', whichever KEYS[1] is; or 'unread' with the stream
--                                      ARGV[2]  sample size: how many tasks to read from each list
--
-- Returns the time in Unix milliseconds, or 0 if no task waits. For 'unread', see count_unread in unread.lua
--
-- A retry moves a task away from its original position, and no index is sorted by age. So the script samples the beginning
-- of each list of tasks, and also the end of the delayed tasks, where the tasks with the longest backoff are.
--
-- Read-only.
local key, sample = KEYS[1], tonumber(ARGV[2])
local oldest

-- consider lowers oldest to the time since which a task has been waiting. The argument otherwise is the time to use if the
-- task's fields contain no time. waitingSince in package taskqueue does the same in Go.
local function consider(fields, otherwise)
  local published = tonumber(field(fields, 'published_us') or '')
  local since = tonumber(field(fields, 'ready_ms') or '') or published and math.floor(published / 1000) or
    tonumber(split(field(fields, 'task') or '') or '') or otherwise
  if since then
    oldest = math.min(oldest or since, since)
  end
end

-- The function each calls read(i) for i from 0 to count - 1. read returns the size of the task that it has read. The loop
-- stops early if read returns nil, or if the sizes add up to a sixteenth of MAX_COPY_BYTES.
local function each(count, read)
  local bytes = 0
  for i = 0, count - 1 do
    local more = read(i)
    charge(more or 0)
    if not more or bytes + more >= MAX_COPY_BYTES / 16 then
      return
    end
    bytes = bytes + more
  end
end

local function consider_entries(from, count)
  each(count, function()
    local entry = redis.call('XRANGE', key, from, '+', 'COUNT', 1)[1]
    if entry then
      from = '(' .. entry[1]
      consider(entry[2], tonumber((split(entry[1]))))
      return size(entry[2])
    end
  end)
end

local function consider_stream()
  local all = groups_of(key)
  if #all == 0 then
    consider_entries('-', sample)
  end
  table.sort(all, function(a, b) return less(last_delivered(a[8]), last_delivered(b[8])) end)
  for _, group in ipairs(all) do -- the slowest group first, because large tasks end the loop early
    if copied_bytes >= 2 * MAX_COPY_BYTES then
      break
    end
    local count = math.ceil(sample / #all)
    consider_entries('(' .. last_delivered(group[8]), count)
    local pending = redis.call('XPENDING', key, group[2], '-', '+', count)
    each(#pending, function(i)
      local id = pending[i + 1][1]
      local fields = read_entry(key, id)
      if fields then -- an entry without fields was canceled
        consider(fields, tonumber((split(id))))
      end
      return size(fields or {})
    end)
  end
end

local function consider_delayed()
  local now = milliseconds()
  local function read(found)
    local fields, score = unpacked(found[1] or '') or {}, tonumber(found[2] or '')
    if score and score < 0 then
      consider(fields, math.floor((score + 10000000000000000) / 1000))
    elseif score and (score <= now or field(fields, 'group')) then -- skip tasks whose initial delay is not over
      consider(fields, score <= now and score or nil)
    end
    return found[1] and #found[1]
  end
  -- Tasks that wait for their ordering key have negative scores and are sorted by age, so the first one suffices.
  each(1, function() return read(redis.call('ZRANGE', key, 0, 0, 'WITHSCORES')) end)
  each(sample, function(i) return read(redis.call('ZRANGEBYSCORE', key, 0, '+inf', 'WITHSCORES', 'LIMIT', i, 1)) end)
  each(sample, function(i) return read(redis.call('ZRANGE', key, -i - 1, -i - 1, 'WITHSCORES')) end)
end

if ARGV[1] == 'unread' then
  return count_unread(key, sample)
elseif ARGV[1] == 'stream' then
  consider_stream()
else
  consider_delayed()
end
return oldest or 0
