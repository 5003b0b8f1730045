-- turns.lua: head of the scripts that move tasks with a key. The tasks with one key take turns.
--
-- They form a line for each group. A task's field turn has its line and its place there. PREFIX{QUEUE}:turns is a sorted set
-- of all turns. They have the score 0, so they are in the order of the text:
--
--   TURN       the task waits, among the delayed ones. Its score is below 0, so it has been due for long: earlier versions,
--              which do not know turns, move it to the stream at once
--   TURN ID    it is in the stream, as that entry
--   TURN @DUE  it is delayed until then, for its next try
--
-- Nobody has to say that a turn is over. It is when the entry is gone, whoever has settled it; then follow lets the next task in.
--
-- The set is not among KEYS, as earlier users may lack the right to it: scripts touch it only for tasks with a key. It has
-- the hash tag of the stream.
local function sibling(key, name)
  local queue = string.match(key, '^[^{]*{[^}]*}:')
  return queue and queue .. name
end

-- line_of returns the line of a turn: the key and the group, each after its length and a colon. The group is '' if the task is
-- for all groups.
local function line_of(turn)
  local at = 1
  for _ = 1, 2 do
    local length, from = string.match(turn, '^(%d+):()', at)
    if not length then
      return nil
    end
    at = from + length
  end
  return string.sub(turn, 1, at - 1)
end

-- first_in returns the first turns of a line, and last_in the last one.
local function first_in(turns, line, count)
  return redis.call('ZRANGE', turns, '[' .. line .. '0', '(' .. line .. ':', 'BYLEX', 'LIMIT', 0, count)
end
local function last_in(turns, line)
  return redis.call('ZRANGE', turns, '(' .. line .. ':', '[' .. line .. '0', 'BYLEX', 'REV', 'LIMIT', 0, 1)[1]
end

-- A place is a time in microseconds, with 16 digits. waiting_score returns the score of the task that waits there: a number
-- below 0 that a score can represent exactly.
local function waiting_score(place)
  return string.format('%.0f', place - 10000000000000000)
end

-- note records where a task is from now on, if it has a turn.
local function note(key, fields, where)
  local turn, turns = field(fields, 'turn'), sibling(key, 'turns')
  if turn and turns then
    redis.call('ZADD', turns, 0, turn .. ' ' .. where)
  end
end

-- append adds a task to the stream, and returns the id of its entry.
local may_note = false
local function append(stream, fields)
  if not may_note and field(fields, 'turn') and sibling(stream, 'turns') then
    redis.call('ZADD', sibling(stream, 'turns'), 'XX', 0, '') -- changes nothing, and fails if the user may not
    may_note = true
  end
  local id = redis.call('XADD', stream, '*', unpack(fields))
  note(stream, fields, id)
  return id
end

-- is_under_way reports whether a group has not finished a task yet, or any group if the name is ''. A destroyed group has
-- finished all. where is the task's entry, or when it is due. copied is how many bytes that took so far.
local copied = 0
local function is_under_way(stream, group, where)
  if string.sub(where, 1, 1) == '@' then
    local due = string.sub(where, 2)
    return #redis.call('ZRANGEBYSCORE', sibling(stream, 'delayed'), due, due, 'LIMIT', 0, 1) > 0
  end
  local function exists()
    local fields = body(stream, where)
    copied = copied + size(fields or {})
    return fields ~= nil
  end
  local known = false
  for _, each in ipairs(groups_of(stream)) do
    if group == '' or each[2] == group then
      known = true
      local last_delivered = each[8]
      if #redis.call('XPENDING', stream, each[2], where, where, 1) > 0 or less(last_delivered, where) and exists() then
        return true
      end
    end
  end
  return not known and group == '' and exists()
end

-- join adds a task with a key at the end of its line, in each group that there is. If the line has turns, it waits, even if they are
-- over: follow finds out. task is the id of a new one, otherwise nil.
local function join(stream, fields, task)
  local turns, key = sibling(stream, 'turns'), field(fields, 'key')
  local first = first_in(turns, pack({key}), 1)[1] -- of all groups
  local readers = {field(fields, 'group')}
  if not readers[1] then
    for i, each in ipairs(groups_of(stream)) do
      readers[i] = each[2]
    end
  end
  if not readers[1] or first and line_of(first) == pack({key, ''}) then
    readers = {''} -- there is no group yet, or it comes after a task that was added then
  end
  local now = redis.call('TIME')
  for _, group in ipairs(readers) do
    local line, place = pack({key, group}), now[1] * 1000000 + now[2]
    local last = first and last_in(turns, line)
    if last then -- the clock may have been set back
      place = math.max(place, string.match(last, '^%d+', #line + 1) + 1)
    end
    local turn = line .. string.format('%016.0f', place)
    local set = {'turn', turn, task and 'task', task}
    for _, reader in ipairs(readers) do
      if group ~= '' then
        set[#set + 1] = reader == group and 'group' or 'other_group:' .. reader
        set[#set + 1] = reader == group and group or ''
      end
    end
    local placed = amended(fields, set)
    if last then
      redis.call('ZADD', turns, 0, turn)
      redis.call('ZADD', sibling(stream, 'delayed'), waiting_score(place), pack(placed))
    else
      append(stream, placed)
    end
  end
end

-- enter adds a task to the stream or, if it has a key and no turn yet, to its line. task is the id of a new one if it has a key.
-- It returns the id by which the task is known.
local function enter(stream, fields, task)
  if not field(fields, 'key') or field(fields, 'turn') then
    return append(stream, fields)
  end
  join(stream, fields, task)
  return task
end

-- let_in moves a task that waits to the stream, and reports whether it was there.
local function let_in(stream, turn, place)
  local delayed, score = sibling(stream, 'delayed'), waiting_score(place)
  for _, member in ipairs(redis.call('ZRANGEBYSCORE', delayed, score, score)) do
    local fields = unpacked(member)
    if fields and field(fields, 'turn') == turn then
      redis.call('ZREM', delayed, '') -- fails if the user may not: the task would be added again and again
      enter(stream, addressed(stream, fields))
      redis.call('ZREM', delayed, member)
      return true
    end
  end
  return false
end

-- follow lets the next task of a line in, unless one is under way.
local function follow(stream, line)
  local turns, group = sibling(stream, 'turns'), unpacked(line)[2]
  repeat
    local heads, over, busy = first_in(turns, line, 2), {}, false
    for _, turn in ipairs(heads) do
      local place, where = string.match(turn, '^(%d+) ?(.*)$', #line + 1)
      if where == '' then
        busy = let_in(stream, turn, place)
      else
        busy = is_under_way(stream, group, where)
      end
      if where == '' or not busy then
        over[#over + 1] = turn -- what was let in has another one
      end
      if busy then
        break
      end
    end
    if over[1] then
      redis.call('ZREM', turns, unpack(over))
    end
  until busy or #heads < 2
end
