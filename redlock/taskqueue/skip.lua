-- skip.lua: acknowledge tasks that are for other groups. If such a group does not exist any more, this one gets its task,
-- unless it was there already when the task was first added again: then it has got the task by itself.
--
-- KEYS[1]  stream    ARGV[1]  group
--                    ARGV[2]  consumer
--                    ARGV[3...]  entry id, delivery count and the group that the task is for, in turn
--
-- Returns a list with a code for each entry: 1 acknowledged, 0 not pending any more, -1 delivered again, 5 cancelled
--
-- Retry-safe: a repeat returns 0 for what the first call has done.
local stream, group, consumer = KEYS[1], ARGV[1], ARGV[2]
local groups, exists = groups_of(stream), {} -- an error if there is no stream
for _, each in ipairs(groups) do
  exists[each[2]] = true
end
local codes = {}
for i = 3, #ARGV, 3 do
  local id = ARGV[i]
  local code = own(stream, group, consumer, id, ARGV[i + 1])
  codes[#codes + 1] = code
  if code == 1 then
    rehearse(stream, group)
    local fields = not groups.err and not exists[ARGV[i + 2]] and body(stream, id)
    if fields and not field(fields, 'other_group:' .. group) then
      enter(stream, amended(without(fields, 'turn'), {'group', group, 'task', field(fields, 'task') or id}))
    end
    settle(stream, group, id)
  end
end
return codes
