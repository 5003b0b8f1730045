-- order.lua: library for the scripts that add tasks with an ordering key.
--
-- The tasks with one ordering key form a FIFO for each consumer group, and each group gets its own copy of a task. Tasks
-- that are published before any group exists form one FIFO that all groups share; shared.lua describes how later tasks follow
-- them. Only the first task of a FIFO is in the stream.
--
-- The stored field turn of a task is the name of its FIFO followed by its position, a time in microseconds with 16 digits.
-- For each task, the index has one of these members:
--
--   TURN           the task waits for its predecessor. It is stored among the delayed tasks with a negative score, so that
--                  versions without ordering keys run it at once instead of losing it
--   TURN LOCATION  the task is first in its FIFO: it is in the stream, or delayed until its next try. In a shared FIFO it can
--                  have one location for each group
--
-- The script that ends a task also moves the next one to the stream; see advance.lua.

-- last_positions maps each FIFO to the position of the last task that this script call has added to it.
local last_positions = {}

-- last_position returns the position of the last task of a FIFO, or nil if the FIFO is empty.
local function last_position(fifo)
  if last_positions[fifo] then
    return last_positions[fifo]
  end
  local last = last_member(fifo)
  return last and tonumber(sub(last, #fifo + 1, #fifo + 16))
end

-- joined_shared is the set of groups, each after the name of a shared FIFO, for which this script call has added a task.
local joined_shared = {}

-- move_to_shared changes the places of a task's copies (see places_for) to the end of a shared FIFO that is not empty.
local function move_to_shared(places, fifo, last)
  local cursors, waits = cursors_of(fifo), {}
  for _, cursor in pairs(cursors) do
    last = math.max(last, tonumber(cursor.position)) -- a group would not see a task before its cursor
  end
  local groups = groups_of(tasks)
  for _, group in ipairs((#groups > 1 or next(cursors)) and groups or {}) do
    waits[group[2]] = joined_shared[fifo .. group[2]] or not search_shared(fifo, group, cursors[group[2]]).idle
  end
  for _, place in ipairs(places) do
    place.fifo, place.last, place.waits = fifo, last, waits[place.group] ~= false
    joined_shared[fifo .. place.group] = true
  end
end

-- places_for returns the place of each copy of a task that joins its FIFOs. A place has the fields group, fifo, last (a
-- position that the copy must follow, or nil) and waits (whether the copy has a predecessor).
local function places_for(fields)
  local key, only, places, all_empty = field(fields, 'key'), field(fields, 'group'), {}, true
  for i, group in ipairs(only and {{'name', only}} or groups_of(tasks)) do
    local fifo = pack({key, group[2]})
    local last = last_position(fifo)
    places[i] = {group = group[2], fifo = fifo, last = last, waits = last ~= nil}
    all_empty = all_empty and not last
  end
  if all_empty then -- check the shared FIFO: the task must not overtake tasks published before any group existed
    local shared = pack({key, ''})
    local last = last_position(shared)
    last = last and last + COPY_ROOM
    if #places == 0 then
      return {{group = '', fifo = shared, last = last, waits = last ~= nil}}
    elseif last then
      move_to_shared(places, shared, last)
    end
  end
  return places
end

-- position is the FIFO position that join assigned last. Each task of a script call gets a different position, so that few
-- tasks share a score.
local position = 0

-- join adds a task with an ordering key to the end of its FIFOs. For a new task, prefix is not nil, and join returns the task's
-- id, which begins with prefix.
local function join(fields, prefix)
  local places, names = places_for(fields), {}
  position = math.max(position + 1, microseconds())
  for i, place in ipairs(places) do
    names[i] = place.group ~= '' and place.group or nil
    position = math.max(position, (place.last or 0) + 1) -- stay behind the last task even if the clock was set back
  end
  local digits = string.format('%016.0f', position)
  local task, bytes = prefix and prefix .. '-' .. digits, size(fields)
  for i, place in ipairs(places) do
    if i > 1 and place.fifo == places[1].fifo then -- the copies in a shared FIFO follow each other
      position = position + 1
      digits = string.format('%016.0f', position)
    end
    local set = copy_fields(place.fifo .. digits, place.group, names)
    if task then
      set[#set + 1] = 'task'
      set[#set + 1] = task
    end
    local copy = with_fields(fields, set)
    if place.waits then
      store(delayed, waiting_score(position), copy)
    else
      append(tasks, copy)
    end
    charge(bytes + 256 * #places) -- each copy has a field for each group
    last_positions[place.fifo] = position
  end
  return task
end

-- enter adds a task to the stream or, if it has an ordering key and no place in a FIFO (the field turn) yet, to the end of
-- its FIFOs. It returns the id of the stream entry in the first case, and the result of join in the second.
local function enter(stream, fields, prefix)
  if field(fields, 'key') and not field(fields, 'turn') and open_index(stream) then
    return join(fields, prefix)
  end
  return append(stream, fields)
end
