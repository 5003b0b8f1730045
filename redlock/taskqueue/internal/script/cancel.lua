-- cancel.lua: run one step of the search for a task, and cancel every copy of the task that the step finds.
--
-- KEYS[1]  newest fencing token          ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  stream                        ARGV[2...4]  search cursors; see scan.lua
-- KEYS[3]  delayed tasks                 ARGV[5]  id of the task
-- KEYS[4], KEYS[5]  see index.lua        ARGV[6]  number of groups for which earlier steps have canceled the task
--
-- Returns {cursors, result, groups}  cursors is empty when the search is complete. groups is ARGV[6] for the next step.
--                                    result 0: this step found no waiting or running copy
--                                    result 1: the task was deleted, and no consumer had it
--                                    result 2: a consumer has the task; see canceled.lua
--         {-1, newest}               the caller's token is outdated
--
-- Retry-safe: a repeated call finds nothing.
local stream, task = KEYS[2], ARGV[5]
delayed = KEYS[3] -- set here because commit removes delayed tasks even if the index was never opened
redis.call('XDEL', stream, '0-0') -- deletes nothing; fails early if the user lacks the permission
local all, done, result = #groups_of(stream), tonumber(ARGV[6]), 0

local FINISHED, DELETED, RUNNING = 0, 1, 2

-- cancel_entry cancels the task in one stream entry, and returns FINISHED, DELETED or RUNNING. FINISHED can occur with
-- several groups, because finished entries then stay in the stream.
local function cancel_entry(fields, id)
  local state = all == 0 and DELETED or FINISHED
  for _, group in ipairs(readers_of(stream, fields)) do
    local pending = redis.call('XPENDING', stream, group[2], id, id, 1)[1]
    if pending then
      redis.call('XCLAIM', stream, group[2], CANCELED, 0, id, 'RETRYCOUNT', pending[4], 'JUSTID')
      set_marker(stream, group[2], id, pending[2], fields)
    end
    if pending or is_unread(group, id) then
      done, state = done + 1, math.max(state, pending and RUNNING or DELETED)
    end
  end
  redis.call('XDEL', stream, id)
  return state
end

local function cancel_delayed(fields, member)
  delayed_removals[member] = true
  done = done + #readers_of(stream, fields)
  return DELETED
end

-- visit cancels the copy at a location if it belongs to the task. It returns true, which ends the search, once the task is
-- canceled for every group: a group has at most one unfinished copy.
local function visit(fields, location, member)
  if location ~= task and field(fields, 'task') ~= task or member and delayed_removals[member] then
    return false
  end
  local indexed = prepare_index(stream, fields)
  local state = member and cancel_delayed(fields, member) or cancel_entry(fields, location)
  result = math.max(result, state)
  if indexed then
    release_unique(fields, location)
    if state == DELETED then
      leave_fifo(fields, location, field(fields, 'group'))
    else
      vacate(fields) -- in a shared FIFO, the groups that were not running the task may continue
    end
  end
  return all > 0 and done >= all or all == 0 and not field(fields, 'group')
end

-- cancel_unmoved cancels the task without a search if it is still where it was published, and returns true if no copy is
-- left. The id of a task that was published with a delay or an ordering key ends with the due time or the FIFO position.
-- Either number gives the task's score among the delayed tasks.
local function cancel_unmoved()
  local time = string.match(task, '^%a%-.*%-(%d+)$')
  if not time then
    return false
  end
  local score = #time == 16 and waiting_score(time) or time
  if all <= 1 or #time ~= 16 then
    local fields, member = find_delayed(score, 'task', task, published_at(task))
    return fields and visit(fields, '@' .. score, member)
  end
  -- Each group has its own copy of a waiting task. In a shared FIFO, the copies have the following positions; see shared.lua.
  for offset = 0, all do
    score = waiting_score(time + offset)
    for _, copy in ipairs(waiting_at(score)) do
      local fields = fields_if(copy, 'task', task)
      if fields and visit(fields, '@' .. score, copy) then
        return true
      end
    end
  end
  return false
end

local cursors = {ARGV[2], ARGV[3], ARGV[4]}
local is_first_step = sub(ARGV[2], 1, 1) ~= '(' and ARGV[3] == '-inf' and ARGV[4] == '0'
local complete = is_first_step and cancel_unmoved() or scan(stream, cursors, task, visit)
commit()
return {complete and {} or cursors, result, done}
