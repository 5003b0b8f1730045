-- relocate.lua: run one step of the search for tasks whose holds (reservations of uniqueness keys) record an outdated
-- location; see unique.lua. A task that is still waiting or running gets a new hold. The last step removes the stale holds.
--
-- KEYS[1]  stream                        ARGV[1...3]  search cursors; see scan.lua
-- KEYS[2], KEYS[3]  see index.lua        ARGV[4...]  stale holds
--
-- Returns {cursors, task}  cursors is empty when the search is complete. task is the id of a task that this step found and
--                          that keeps its key until it ends, or ''
--
-- Retry-safe.
prepare_index(KEYS[1], {'unique_key', ''})
local sought, found = {}, ''
for i = 4, #ARGV do
  sought[parse_hold(ARGV[i])] = true
end
local cursors = {ARGV[1], ARGV[2], ARGV[3]}
local complete = scan(tasks, delayed, cursors, pack({'unique_key'}), function(fields, location, member)
  local task = field(fields, 'task') or location
  if sought[task] and (member or is_wanted(fields, location)) then
    hold_unique(fields, location)
    found = frees_at_start(fields) and found or task
  end
end)
for i = 4, complete and #ARGV or 0 do
  removals[ARGV[i]] = not held_task(ARGV[i]) or nil
end
flush()
return {complete and {} or cursors, found}
