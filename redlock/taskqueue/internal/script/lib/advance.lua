-- advance.lua: library for the scripts that end or move tasks. A script calls leave for each location that a task leaves,
-- and then commit, which moves the next task of each affected ordering key to the stream. See order.lua.

-- fifo_of parses a task's field turn, or an index member, both of which begin with the name of a FIFO (the line of tasks
-- with one ordering key). It returns that name and the FIFO's consumer group, which is '' if all groups share the FIFO. The
-- name of a FIFO is the ordering key and the group, encoded by pack.
local function fifo_of(turn)
  local key_length, key_at = string.match(turn, '^(%d+):()')
  if key_length then
    local length, at = string.match(turn, '^(%d+):()', key_at + key_length)
    if length then
      return sub(turn, 1, at + length - 1), sub(turn, at, at + length - 1)
    end
  end
end

-- admit moves the waiting task with the given turn field (its FIFO and its position there) from the delayed tasks to the
-- stream. It returns false if the caller must also admit the next task of the FIFO: either an earlier version has already
-- moved this task, or the task's group was destroyed and the task has joined other FIFOs. Once the script has copied
-- MAX_COPY_BYTES, admit always returns true, and sweep.lua continues later.
local function admit(turn)
  local score = waiting_score(sub(turn, -16))
  local fields, member = find_delayed(score, 'turn', turn)
  removals[turn] = true
  if not fields then
    return copied_bytes >= MAX_COPY_BYTES
  end
  delayed_removals[member] = true
  release_unique(fields, '@' .. score, '')
  fields = without_missing_group(tasks, fields)
  enter(tasks, fields)
  return field(fields, 'turn') or copied_bytes >= MAX_COPY_BYTES
end

-- admit_first admits the next task of a FIFO, unless an earlier task of the FIFO is still unfinished. It returns false if it
-- has found the FIFO empty.
local function admit_first(fifo, is_obsolete)
  local from = '[' .. fifo .. '0'
  repeat
    local first = members(from, '(' .. fifo .. ':', '2')
    for _, member in ipairs(first) do
      local turn, location = sub(member, 1, #fifo + 16), sub(member, #fifo + 18)
      if removals[member] or location ~= '' and is_obsolete(turn, location) then
        removals[member] = true
      elseif location ~= '' or admit(turn) then
        return true
      end
      from = '(' .. member
    end
  until #first < 2
  return false
end

-- admit_ahead admits the next task of each group in a shared FIFO that waits only for other groups; see shared.lua.
local function admit_ahead(fifo, cursors)
  for _, group in ipairs(groups_of(tasks)) do
    local found = search_shared(fifo, group, cursors[group[2]])
    if found.waiting and not found.own and copy_for_groups(fifo, found.waiting) then
      found = search_shared(fifo, group, found)
    end
    if found.waiting and found.own then
      admit(found.waiting)
    end
    if found.position then
      add_member(CURSORS .. fifo .. found.position .. group[2])
    end
  end
end

-- advance admits the tasks of a FIFO that need not wait any longer. is_obsolete(turn, location) reports whether the task of
-- an index member has ended, so that the member can be removed.
local function advance(fifo, is_obsolete)
  local has_tasks, _, group = admit_first(fifo, is_obsolete), fifo_of(fifo)
  if group ~= '' then
    return
  end
  local cursors = cursors_of(fifo)
  for _, cursor in pairs(cursors) do
    removals[cursor.member] = true
  end
  if has_tasks and (#groups_of(tasks) > 1 or next(cursors)) then -- a destroyed group may have left its copies behind
    admit_ahead(fifo, cursors)
  end
end

-- vacated lists the FIFOs in which a group is done with a task, for commit to advance. is_vacated holds the same FIFOs as a set.
local vacated, is_vacated = {}, {}
-- ended is keyed by a task's turn field (its FIFO and its position there). The value is true if the task has ended, and no
-- other consumer group reads the task's FIFO.
local ended = {}
-- finished_entries lists the ids of the stream entries that commit deletes.
local finished_entries = {}

-- vacate marks the FIFO of a task, if it has one, for commit to advance. It returns the results of fifo_of.
local function vacate(fields)
  local fifo, group = fifo_of(field(fields, 'turn') or '')
  if fifo and not is_vacated[fifo] then
    vacated[#vacated + 1], is_vacated[fifo] = fifo, true
  end
  return fifo, group
end

-- leave_fifo records that a consumer group is done with the task at a location, and marks the FIFO for commit to advance.
-- Unless another group still needs the entry, leave_fifo removes the task from its FIFO.
local function leave_fifo(fields, location, group)
  local turn, owner, groups = field(fields, 'turn'), field(fields, 'group'), groups_of(tasks)
  local fifo, fifo_group = vacate(fields)
  if not fifo then
    return
  end
  if #groups > 1 and not score_of(location) and not (owner and owner == group) then -- every group reads this entry
    settled_by[location] = group
    for _, other in ipairs(groups) do
      if other[2] ~= group and is_unfinished(other, location) then
        return
      end
    end
    if not owner then -- delete the entry, or a group created later would run the FIFO's finished entries in parallel
      finished_entries[#finished_entries + 1] = location
    end
  end
  removals[order_member(turn, location)] = true
  ended[turn] = fifo_group ~= '' and fifo_group == group or #groups <= 1
end

-- has_ended reports whether the task with this turn field has ended, and this script has not added it again. The answer
-- holds for all locations of the task, including outdated ones that workers of earlier versions leave in the index.
local function has_ended(turn)
  return ended[turn] and not recorded[turn]
end

-- leave records that a consumer group is done with the task at a location, so that the task no longer holds its uniqueness
-- key and its ordering key for that group. To move a task, call leave first and then add the task again.
local function leave(stream, fields, location, group)
  if not prepare_index(stream, fields) then
    return
  end
  local owner = field(fields, 'group')
  if owner and owner ~= group and not score_of(location) then
    for _, other in ipairs(groups_of(tasks)) do
      if other[2] == owner then
        return -- the entry is for another group, which keeps the task's keys
      end
    end
  end
  release_unique(fields, location, group)
  leave_fifo(fields, location, group)
end

-- commit moves the successors of the tasks that have ended to the stream, and writes the buffered changes to the index.
local function commit()
  flush_additions()
  for _, fifo in ipairs(vacated) do
    if copied_bytes >= 4 * MAX_COPY_BYTES then
      break -- too much was copied because the successors are large; sweep.lua admits the remaining ones
    end
    advance(fifo, has_ended)
  end
  call_in_chunks('XDEL', tasks, finished_entries)
  flush()
  vacated, is_vacated, finished_entries = {}, {}, {}
end
