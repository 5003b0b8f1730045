-- relocate.lua: run one step of the search for tasks whose holds (reservations of uniqueness keys) record an outdated
-- location; see unique.lua. A task that is still waiting or running gets a new hold. The last step removes the stale holds.
--
-- KEYS[1]  stream                        ARGV[1...3]  search cursors; see scan.lua
-- KEYS[2], KEYS[3]  see index.lua        ARGV[4...]  stale holds
--
-- Returns {cursors, task, holds}  cursors is empty when the search is complete. task is the id of a task that this step found
--                                 and that keeps its key, or ''. holds are those for the next step: a hold is dropped if
--                                 its delayed task is at the recorded location after all; see held_task
--
-- Retry-safe.
prepare_index(KEYS[1], {'unique_key', ''})
local sought, is_stale, found = {}, {}, ''
for i = 4, #ARGV do
  sought[parse_hold(ARGV[i])], is_stale[ARGV[i]] = true, true
end
local cursors = {ARGV[1], ARGV[2], ARGV[3]}
local complete = scan(tasks, cursors, pack({'unique_key'}), function(fields, location, member)
  local task = field(fields, 'task') or location
  if sought[task] and (member or is_wanted(fields, location)) then
    local hold = hold_unique(fields, location)
    if member and hold and is_stale[hold] then
      is_stale[hold], found = nil, task
    elseif not frees_at_start(fields) then
      found = task
    end
  end
end)
local holds = {}
for hold in pairs(is_stale) do
  holds[#holds + 1] = hold
  if complete and not held_task(hold) then
    removals[hold] = true
  end
end
flush()
return {complete and {} or cursors, found, holds}
