-- reindex.lua: run one step of rebuilding the index from the tasks, after the index was deleted or evicted.
--
-- KEYS[1]  stream                        ARGV[1...3]  search cursors; see scan.lua
-- KEYS[2], KEYS[3]  see index.lua        ARGV[4]  the pass: 1 or 2
--                                        ARGV[5]  a token that is the same for all steps of one rebuild
--
-- The first pass records the tasks that are first in their FIFOs, and the second pass those that wait for a predecessor. In
-- the opposite order, a waiting task would seem to be first, and would run beside its predecessor.
--
-- The first step adds a marker to the index, and the last step removes all markers. So if the caller stops halfway, sweep.lua
-- still reports the index as lost. If a step misses its marker, it writes nothing: either another caller has completed the
-- index, or the index was lost again, and with it the results of the first pass.
--
-- Returns {cursors}  cursors is empty when the pass is complete, or the marker is missing
--
-- Retry-safe: adding a member again changes nothing.
redis.call('XDEL', KEYS[1], '0-0') -- deletes nothing; fails early if the user lacks the permission
prepare_index(KEYS[1], {'unique_key', ''})
local marker = REBUILDING .. ARGV[5]
if ARGV[4] == '1' and ARGV[1] == '-' and ARGV[2] == '-inf' and ARGV[3] == '0' then
  add_member(marker)
elseif #members('[' .. marker, '[' .. marker, 1) == 0 then
  return {{}}
end
local cursors = {ARGV[1], ARGV[2], ARGV[3]}
local complete = scan(tasks, cursors, '', function(fields, location, member)
  local waits = sub(location, 1, 2) == '@-'
  if ARGV[4] == '2' and member and not waits then
    return true -- the waiting tasks sort before all other delayed tasks
  end
  if waits == (ARGV[4] == '2') and is_indexed(fields) and (member or is_wanted(fields, location)) then
    record(fields, location)
    if waits then
      vacate(fields) -- its predecessor may have ended while the index was missing
    end
    charge(8192) -- for the work of commit
  end
end)
if complete and ARGV[4] == '2' then
  for _, any in ipairs(members('[' .. REBUILDING, '(' .. AFTER_REBUILDING, 100)) do
    removals[any] = true
  end
end
commit()
return {complete and {} or cursors}
