-- lookup.lua: library for the scripts that look for one task among the delayed tasks.
--
-- Any number of tasks can be due in the same millisecond: reminders for nine o'clock, for example. So a script reads such
-- tasks one at a time, and never all of them. Redis sorts them as text, and so by their first field, published_us, which
-- allows a binary search; see with_published.

-- published_at returns the publication time that a delayed task has in its field published_us, given the task's id, or nil
-- if the id holds no time. The id either contains that time (see publish.lua), or is an entry id from which the time is
-- computed.
local function published_at(task)
  local ms, number = split(task)
  return ms and ms * 1000 + math.min(tonumber(number), 999) or tonumber(string.match(task, '%-(' .. string.rep('%d', 16) .. ')') or '')
end

-- read_delayed runs a command that selects one delayed task, and returns the member and its score, or nil.
local function read_delayed(command, ...)
  local found = redis.call(command, delayed, ...)
  charge(#(found[1] or ''))
  return found[1], found[2]
end

local function at_rank(rank)
  return read_delayed('ZRANGE', rank, rank, 'WITHSCORES')
end

-- sorts_before compares bytes, as Redis does. Lua's operator < follows the server's locale.
local function sorts_before(member, prefix)
  for i = 1, #prefix do
    local its, other = byte(member, i), byte(prefix, i)
    if its ~= other then
      return not its or its < other
    end
  end
  return false
end

-- first_rank returns the rank of the first delayed task that does not sort before a member with this score and prefix.
local function first_rank(score, prefix)
  local due, low, high = tonumber(score), 0, redis.call('ZCARD', delayed)
  while low < high do
    local middle = math.floor((low + high) / 2)
    local member, its_score = at_rank(middle)
    local its_due = tonumber(its_score)
    if its_due < due or its_due == due and sorts_before(member, prefix) then
      low = middle + 1
    else
      high = middle
    end
  end
  return low
end

-- fields_if returns the fields of a member if its field name equals value.
local function fields_if(member, name, value)
  local fields = string.find(member, value, 1, true) and unpacked(member)
  return fields and field(fields, name) == value and fields
end

-- waiting_at returns the tasks with a negative score, which is a position in a FIFO; see order.lua. Positions are times in
-- microseconds, so these are the copies of one task for each group, and rarely more. by_score caches the result.
local by_score = {}
local function waiting_at(score)
  if not by_score[score] then
    by_score[score] = redis.call('ZRANGEBYSCORE', delayed, score, score)
    charge(size(by_score[score]))
  end
  return by_score[score]
end

-- find_among is like find_delayed for the members read(0), read(1) and so on, which end when read returns none. It gives up
-- after count members, or earlier if they are large.
local function find_among(read, count, name, value)
  local limit = copied_bytes + MAX_COPY_BYTES / 4
  for i = 0, count - 1 do
    local member = read(i)
    if not member then
      return nil
    end
    local fields = fields_if(member, name, value)
    if fields then
      return fields, member
    elseif i > 0 and copied_bytes >= limit then
      break
    end
  end
  return false
end

-- find_delayed returns the fields and the member of the delayed task that has the score and whose field name equals value,
-- or nil if there is none. time is the task's published_us, if the caller can guess it.
--
-- It returns false if it cannot tell: many tasks have the score, and the task is not among those with that time. The result
-- for a negative score is never false.
local function find_delayed(score, name, value, time)
  if sub(score, 1, 1) == '-' then
    for _, member in ipairs(waiting_at(score)) do
      local fields = fields_if(member, name, value)
      if fields then
        return fields, member
      end
    end
    return nil
  end
  local function with_score(i)
    return (read_delayed('ZRANGEBYSCORE', score, score, 'LIMIT', i, 1))
  end
  if time then
    local fields, member = find_among(with_score, 2, name, value) -- most due times have only one task
    if fields ~= false then
      return fields, member
    end
    local prefix = pack({'published_us', string.format('%016.0f', time)})
    local rank = first_rank(score, prefix)
    fields, member = find_among(function(i)
      local candidate, its_score = at_rank(rank + i)
      return candidate and tonumber(its_score) == tonumber(score) and sub(candidate, 1, #prefix) == prefix and candidate
    end, 64, name, value)
    if fields then
      return fields, member
    end
  end
  return find_among(with_score, 64, name, value)
end
