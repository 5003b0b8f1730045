-- reindex.lua: run one step of rebuilding the index from the tasks, after the index was deleted or evicted.
--
-- KEYS[1]  stream                        ARGV[1...3]  search cursors; see scan.lua
-- KEYS[2], KEYS[3]  see index.lua        ARGV[4]  the pass: 1 or 2
--
-- The first pass records the tasks that are first in their FIFOs, and the second pass those that wait for a predecessor. In
-- the opposite order, a waiting task would seem to be first, and would run beside its predecessor.
--
-- Returns {cursors}  cursors is empty when the pass is complete
--
-- Retry-safe: adding a member again changes nothing.
redis.call('XDEL', KEYS[1], '0-0') -- deletes nothing; fails early if the user lacks the permission
prepare_index(KEYS[1], {'unique_key', ''})
local cursors = {ARGV[1], ARGV[2], ARGV[3]}
local complete = scan(tasks, cursors, '', function(fields, location, member)
  local waits = sub(location, 1, 2) == '@-'
  if waits == (ARGV[4] == '2') and is_indexed(fields) and (member or is_wanted(fields, location)) then
    record(fields, location)
    if waits then
      vacate(fields) -- its predecessor may have ended while the index was missing
    end
    charge(8192) -- for the work of commit
  end
end)
commit()
return {complete and {} or cursors}
