-- shared.lua: library that lets each consumer group pass through a shared FIFO at its own pace; see order.lua.
--
-- A task that is published while its key has a shared FIFO must not overtake the tasks in it. So each group's copy of the
-- task joins that FIFO, at a position of its own. A copy may run once its group has finished everything before it, whatever
-- the other groups have left. Earlier versions admit only the first task of a FIFO, which is slower but keeps the order.
--
-- A cursor saves a group from reading the backlog of a slower group again and again. It is a member of the index: CURSORS,
-- the name of the FIFO, a position, and the name of the group. The group has nothing to run before that position. Earlier
-- versions skip cursors, as they skip the holds of unique.lua.
local CURSORS = '0:0:%'

-- MAX_SEARCH is how many members one search examines. The next search continues at the cursor.
local MAX_SEARCH = 100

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
    fields = find_delayed(waiting_score(sub(turn, -16)), 'turn', turn)
  elseif score_of(location) then
    fields = find_delayed(score_of(location), 'turn', turn, tonumber(sub(turn, -16)), true)
  elseif settled_by[location] == group[2] or not is_unfinished(group, location) then
    return nil
  else
    fields = read_entry(tasks, location)
  end
  return field(fields or {}, 'group') or ''
end

-- search_shared looks for the first task in a shared FIFO that a group has not finished. It returns a table with the fields
--
--   position  the new position of the group's cursor, or nil
--   ready     the field turn of that task, if it is the group's own copy and still waits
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
        return {position = position, ready = owner ~= '' and location == '' and turn}
      end
    end
  end
  return {position = position, idle = #page < MAX_SEARCH}
end
