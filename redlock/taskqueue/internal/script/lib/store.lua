-- store.lua: library for the scripts that add tasks to the stream or to the delayed tasks. It keeps the index up to date.

-- is_indexed reports whether a task belongs in the index, because it has an ordering or uniqueness key. The format of the
-- field turn is checked because other applications may use a field of that name.
local function is_indexed(fields)
  return string.find(field(fields, 'turn') or '', '^%d+:') or field(fields, 'unique_key')
end

-- prepare_index reports whether a task is in the index. If so, it opens the index, and fails early unless the user may run
-- every command needed to move or end the task; check_settle_rights explains why.
local prepared = false
local function prepare_index(stream, fields)
  if not (is_indexed(fields) and open_index(stream)) then
    return false
  end
  if not prepared then
    groups_of(stream)
    members('+', '+', 0)
    redis.call('ZRANGEBYSCORE', delayed, '+inf', '+inf')
    redis.call('ZREM', index, '') -- before ZADD, which a server that is out of memory accepts only after another write
    redis.call('ZADD', index, 'XX', '0', '')
    prepared = true
  end
  return true
end

-- waiting_score returns the score among the delayed tasks for a task that waits at a FIFO position. The score is negative,
-- and a floating-point number represents it exactly.
local function waiting_score(position)
  return string.format('%.0f', position - 10000000000000000)
end

-- last_member returns the last index member of a FIFO, or nil if the FIFO is empty.
local function last_member(fifo)
  return redis.call('ZRANGE', index, '(' .. fifo .. ':', '[' .. fifo .. '0', 'BYLEX', 'REV', 'LIMIT', '0', '1')[1]
end

-- order_member returns the index member for a task at a location. turn is the task's FIFO and its position there. A task
-- that waits for its predecessor has a negative score, and its member has no location; see order.lua.
local function order_member(turn, location)
  return sub(location, 1, 2) == '@-' and turn or turn .. ' ' .. location
end

-- record adds the location of a task to the index. recorded is the set of turn fields that this script call has added.
local recorded = {}
local function record(fields, location)
  local turn = field(fields, 'turn')
  if turn then
    add_member(order_member(turn, location))
    recorded[turn] = true
  end
  hold_unique(fields, location)
end

-- append adds a task to a stream, and returns the id of its entry.
local function append(stream, fields)
  local indexed = is_indexed(fields) and open_index(stream)
  if indexed and not prepared then
    redis.call('ZADD', index, 'XX', '0', '') -- changes nothing; fails early if the user lacks the permission
  end
  local id = redis.call('XADD', stream, '*', unpack(fields))
  if indexed then
    record(fields, id)
  end
  return id
end

-- store adds a task to a set of delayed tasks. If the task belongs in the index, the caller must have called open_index.
local function store(key, score, fields)
  redis.call('ZADD', key, score, pack(fields))
  if key == delayed then
    by_score[score] = nil -- waiting_at must read this score again
    record(fields, '@' .. score)
  end
end

-- with_published returns the fields with published_us, a time in microseconds, as the first field. Redis sorts members with
-- equal scores as text, so this field keeps tasks that are due in the same millisecond in the order of publication.
local function with_published(fields, time)
  local out = {'published_us', string.format('%016.0f', time)}
  for i = 1, #fields do
    out[i + 2] = fields[i]
  end
  return out
end
