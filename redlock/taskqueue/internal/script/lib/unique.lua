-- unique.lua: library for the scripts that move tasks with a uniqueness key, which is stored in the field unique_key.
--
-- Such a task reserves its key through members of the index, called holds. A hold is HOLDS followed by the key, the task's
-- id, a group and a location, encoded by pack. The group '' stands for all groups. The key is free when it has no hold.
--
-- A task from UniqueUntilStarted also has the field unique_until. Its holds count only until the task is first delivered to
-- a group. Consumers read the stream without a script, so the delivery changes no hold: find_holder checks for it instead.
--
-- Earlier versions move and end tasks without updating holds. So a hold counts only while its task is at the recorded
-- location. Otherwise the hold is stale, and relocate.lua searches for the task.
--
-- HOLDS is chosen so that earlier versions, which know only ordering keys, parse it as the name of an empty FIFO and skip
-- all holds in one step.
local HOLDS, AFTER_HOLDS = '0:0:#', '0:0:$'

-- holds_of returns the holds that begin with a list: a key, or a key and a task's id. Requeued dead letters can give a key
-- any number of holds, so it returns at most a thousand.
local function holds_of(list)
  local prefix = HOLDS .. pack(list)
  return members('[' .. prefix .. '0', '(' .. prefix .. ':', 1000)
end

-- parse_hold returns the task id, the group and the location that a uniqueness hold records.
local function parse_hold(hold)
  local parts = unpacked(string.sub(hold, #HOLDS + 1)) or {}
  return parts[2] or '', parts[3], parts[4] or '@0'
end

local function frees_at_start(fields)
  return field(fields, 'unique_until') == 'started'
end

-- was_given_back reports whether a consumer has retried or released the task. Every version sets this field then.
local function was_given_back(fields)
  return field(fields, 'earlier_deliveries') ~= nil
end

-- hold_unique reserves the uniqueness key of a task, if it has one, by recording the task's location in the index. It
-- returns the hold, or nil.
local function hold_unique(fields, location, group)
  local key = field(fields, 'unique_key')
  if key and not (frees_at_start(fields) and was_given_back(fields)) then
    local hold = HOLDS .. pack({key, field(fields, 'task') or location, group or field(fields, 'group') or '', location})
    add_member(hold)
    return hold
  end
end

-- release_unique removes a task's hold on its uniqueness key for one group, or for all groups if group is nil. If the
-- argument group is not nil and the task has a field group, the field is used instead of the argument.
local function release_unique(fields, location, group)
  local key = field(fields, 'unique_key')
  if not key then
    return
  end
  local task = field(fields, 'task') or location
  group = group and (field(fields, 'group') or group)
  if frees_at_start(fields) and not score_of(location) then
    group = nil -- a group has received the task, so its holds would only pile up while another group lags behind
  end
  for _, hold in ipairs(holds_of({key, task})) do
    local _, held_for, held_at = parse_hold(hold)
    if not group or held_for == group then
      removals[hold] = true
    elseif held_for == '' then -- replace the hold for all groups with one for each remaining group
      removals[hold] = true
      for _, other in ipairs(groups_of(tasks)) do
        if other[2] ~= group then
          hold_unique({'unique_key', key, 'task', task}, held_at, other[2])
        end
      end
    end
  end
end

-- is_wanted reports whether any group is running the task in an entry, or will run it.
local function is_wanted(fields, id)
  for _, group in ipairs(readers_of(tasks, fields)) do
    if is_unfinished(group, id) then
      return true
    end
  end
  return #groups_of(tasks) == 0
end

-- held_task returns the fields of the task of a hold (a reservation of a uniqueness key). It returns nil if the hold is
-- stale: the task has ended, or has left the location that the hold records. It returns false if only relocate.lua can tell;
-- see find_delayed.
local function held_task(hold)
  local task, group, location = parse_hold(hold)
  local score = score_of(location)
  if score then
    local copy = find_delayed(score, 'task', task, published_at(task))
    if copy and tonumber(score) < 0 and (field(copy, 'group') or group) ~= group then -- the waiting copies share a score
      copy = find_delayed(score, 'turn', pack({field(copy, 'key'), group}) .. sub(field(copy, 'turn'), -16))
    end
    return copy
  end
  local fields = read_entry(tasks, location)
  charge(size(fields or {}))
  return fields and is_wanted(fields, location) and fields or nil
end

-- awaits_all_groups reports whether every group has yet to receive a task. A task can have a copy for each group, so the
-- caller passes the copies one by one, with the same set awaited, which collects the groups that have not received theirs.
local function awaits_all_groups(fields, location, awaited)
  if was_given_back(fields) then
    return false
  end
  for _, group in ipairs(readers_of(tasks, fields)) do
    if score_of(location) or is_unread(group, location) then
      awaited[group[2]] = true
    end
  end
  for _, group in ipairs(groups_of(tasks)) do
    if not awaited[group[2]] then
      return false
    end
  end
  return true
end

-- find_holder returns the id of a task for which the new task must be skipped. If there is none, it returns nil and the stale
-- holds of the key. If either task is unique only until it starts, a task that any group has received is no reason to skip.
--
-- If the answer would take too long, a new task that is unique only until it starts is not skipped: that costs one more run.
local function find_holder(new)
  local stale, awaited = {}, {}
  for _, hold in ipairs(holds_of({field(new, 'unique_key')})) do
    if copied_bytes >= 4 * MAX_COPY_BYTES and (#stale > 0 or frees_at_start(new)) then
      break
    end
    local task, _, location = parse_hold(hold)
    local fields = held_task(hold)
    awaited[task] = awaited[task] or {}
    if fields == nil or fields == false and not frees_at_start(new) then
      stale[#stale + 1] = hold
    elseif fields and (not (frees_at_start(new) or frees_at_start(fields)) or awaits_all_groups(fields, location, awaited[task])) then
      return task
    end
  end
  return nil, stale
end
