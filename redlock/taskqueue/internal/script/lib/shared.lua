-- shared.lua: library that lets each consumer group pass through a shared FIFO at its own pace; see order.lua.
--
-- A task that is published while its key has a shared FIFO must not overtake the tasks in it. So each group's copy of the
-- task joins that FIFO, at a position of its own. A copy may run once its group has finished everything before it, whatever
-- the other groups have left. Earlier versions admit only the first task of a FIFO, which is slower but keeps the order.
--
-- The early tasks, which are stored once for all groups, would still make a group wait for the others. So once a later task
-- has joined, a group that reaches a waiting early task replaces it with a copy for each group.
--
-- A cursor saves a group from reading the backlog of a slower group again and again. It is a member of the index: CURSORS,
-- the name of the FIFO, a position, and the name of the group. The group has nothing to run before that position. Earlier
-- versions skip cursors, as they skip the holds of unique.lua.
local CURSORS = '0:0:%'

-- MAX_SEARCH is how many members one search examines. The next search continues at the cursor.
local MAX_SEARCH = 100

-- COPY_ROOM is how many positions stay free after each task in a shared FIFO, for the copies that may replace it.
local COPY_ROOM = 16

-- copy_fields returns the fields to set for the copy of a task that is for one group. names lists all groups that get a copy.
local function copy_fields(turn, group, names)
  local set = {'turn', turn}
  for _, name in ipairs(names) do
    set[#set + 1] = name == group and 'group' or 'other_group:' .. name
    set[#set + 1] = name == group and group or ''
  end
  return set
end

local function find_waiting(turn)
  return find_delayed(waiting_score(sub(turn, -16)), 'turn', turn)
end

-- copy_for_groups replaces a waiting early task with a copy for each group, and reports whether it has. It does nothing
-- while the FIFO ends with an early task, because a group that is created later still gets those. Nor does it if there is no
-- room for the copies, as in a batch that an earlier version has published.
local function copy_for_groups(fifo, turn)
  local position, groups, names = tonumber(sub(turn, -16)), groups_of(tasks), {}
  local successor = members('(' .. turn, '(' .. fifo .. ':', 1)[1]
  if not successor or sub(successor, #fifo + 1, #fifo + 16) - position <= #groups then
    return false
  end
  local fields, member = find_waiting(turn)
  if not fields or not field(find_waiting(sub(last_member(fifo), 1, #fifo + 16)) or {}, 'group') then
    return false
  end
  removals[turn], delayed_removals[member] = true, true
  release_unique(fields, '@' .. waiting_score(position), '')
  for i, group in ipairs(groups) do
    names[i] = group[2]
  end
  for i, name in ipairs(names) do
    local set = copy_fields(fifo .. string.format('%016.0f', position + i), name, names)
    store(delayed, waiting_score(position + i), with_fields(fields, set))
    charge(#member)
  end
  return true
end

-- cursors_of returns the cursors of a shared FIFO, as a map from the names of groups to {member, position}.
local function cursors_of(fifo)
  local prefix, found = CURSORS .. fifo, {}
  for _, member in ipairs(members('[' .. prefix .. '0', '(' .. prefix .. ':', -1)) do
    found[sub(member, #prefix + 17)] = {member = member, position = sub(member, #prefix + 1, #prefix + 16)}
  end
  return found
end

-- settled_by maps the id of an entry to the group for which this script call acknowledges it. The entry may still be pending.
local settled_by = {}

-- owner_for returns the name of the group that runs the task of an index member, '' if all groups run it or if that is
-- unknown, and nil if the given group has finished it. group is an item of groups_of.
local function owner_for(group, turn, location)
  local fields
  if location == '' then
    fields = find_waiting(turn)
  elseif score_of(location) then
    fields = find_delayed(score_of(location), 'turn', turn, tonumber(sub(turn, -16)))
  elseif settled_by[location] == group[2] or not is_unfinished(group, location) then
    return nil
  else
    fields = read_entry(tasks, location)
    charge(size(fields or {}))
  end
  return field(fields or {}, 'group') or ''
end

-- search_shared looks for the first task in a shared FIFO that a group has not finished. It returns a table with the fields
--
--   position  the new position of the group's cursor, or nil
--   waiting   the field turn of that task, if it still waits for its predecessor
--   own       true if that task is the group's own copy
--   idle      true if there is no such task
local function search_shared(fifo, group, cursor)
  flush_additions() -- the search must see the tasks that this script call has added or moved
  local position = cursor and cursor.position
  local page = members('[' .. fifo .. (position or '0'), '(' .. fifo .. ':', MAX_SEARCH)
  for _, member in ipairs(page) do
    if copied_bytes >= 4 * MAX_COPY_BYTES then
      return {position = position}
    elseif not removals[member] then
      local turn, location = sub(member, 1, #fifo + 16), sub(member, #fifo + 18)
      local owner = owner_for(group, turn, location)
      position = sub(turn, -16)
      if owner == '' or owner == group[2] then
        return {position = position, waiting = location == '' and turn, own = owner ~= ''}
      end
    end
  end
  return {position = position, idle = #page < MAX_SEARCH}
end
