-- index.lua: library for the scripts that use the index of a queue, the sorted set PREFIX{QUEUE}:turns.
--
-- The index records the location of every task that has an ordering key (order.lua) or a uniqueness key (unique.lua). A
-- location is the id of a stream entry, or '@' followed by a score in the set of delayed tasks. All members of the index
-- have the score 0, so they are sorted as text.
--
-- A script that uses the index must declare the delayed tasks and the index as its last two KEYS. Redis checks declared keys
-- against the ACL, and applications that use neither ordering nor uniqueness keys may lack that permission. So a caller that
-- does not know which tasks a script will find omits the two KEYS, and adds them after the error NOINDEX; see run in package
-- taskqueue.
local tasks, delayed, index -- Redis keys, set by open_index. cancel.lua sets delayed even if it does not open the index

-- queue_of returns PREFIX{QUEUE}: for the task stream of a queue. For any other stream, which has no index, it returns nil.
local function queue_of(stream)
  return string.match(stream, '^([^{]*{[^}]*}:)tasks$')
end

-- lacks_index reports whether the stream has an index that the caller did not declare.
local function lacks_index(stream)
  local queue = queue_of(stream)
  return queue and KEYS[#KEYS] ~= queue .. 'turns'
end

-- open_index sets tasks, delayed and index, and reports whether the stream has an index. Call it before the first write for
-- a task, because it fails with NOINDEX if the caller did not declare the index.
local function open_index(stream)
  if not tasks and queue_of(stream) then
    if lacks_index(stream) then
      error('NOINDEX the call must declare the delayed tasks and the index')
    end
    tasks, delayed, index = stream, KEYS[#KEYS - 1], KEYS[#KEYS]
  end
  return stream == tasks
end

-- members returns up to count members of the index between two bounds of ZRANGE BYLEX.
local function members(from, to, count)
  return redis.call('ZRANGE', index, from, to, 'BYLEX', 'LIMIT', '0', count)
end

-- Changes to the index, and removals of delayed tasks, are buffered until flush. Buffering saves commands. It also keeps a
-- set from becoming empty halfway through a script, which matters during a Cluster slot migration: Redis deletes a set that
-- becomes empty, and the source node of a migration aborts a script that touches a missing key.
local additions, removals, delayed_removals = {}, {}, {}

local function add_member(member)
  additions[#additions + 1] = '0'
  additions[#additions + 1] = member
  removals[member] = nil
end

local function call_in_chunks(command, key, list)
  for first = 1, #list, MAX_FIELD_ITEMS do
    redis.call(command, key, unpack(list, first, math.min(first + MAX_FIELD_ITEMS - 1, #list)))
  end
end

local function flush_additions()
  call_in_chunks('ZADD', index, additions)
  additions = {}
end

local function remove_all(key, set)
  local list = {}
  for member in pairs(set) do
    list[#list + 1] = member
  end
  call_in_chunks('ZREM', key, list)
end

local function flush()
  flush_additions()
  remove_all(index, removals)
  remove_all(delayed, delayed_removals)
  removals, delayed_removals = {}, {}
end

local function score_of(location)
  return string.match(location, '^@(.*)$')
end

local function location_at(score)
  return string.format('@%.0f', tonumber(score)) -- the Lua of miniredis does not convert a string here
end

-- is_unfinished reports whether a group is working on an entry or has yet to read it. group is an item of groups_of. A
-- canceled entry counts as unfinished until its handler has returned: the entry is deleted, but stays pending.
local function is_unfinished(group, id)
  if not is_unread(group, id) then
    charge(0)
    return #redis.call('XPENDING', tasks, group[2], id, id, 1) > 0
  end
  local fields = read_entry(tasks, id)
  charge(size(fields or {}))
  return fields ~= nil
end
