-- redelay.lua: restart the delay of delayed tasks whose remaining wait exceeds their whole delay, because the server's clock
-- was set back after they were added. The script examines the tasks from the latest due time backwards.
--
-- KEYS[1]  newest fencing token    ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  delayed tasks           ARGV[2]  number of tasks at the end of the set that earlier calls have left unchanged
-- KEYS[3]  stream
-- KEYS[4], KEYS[5]  see index.lua
--
-- Returns {more, n}     more is 0 at the end, otherwise 1; n is ARGV[2] for the next call. A call returns after a thousand
--                       tasks, or earlier if tasks are large
--         {-1, newest}  the caller's token is outdated
--
-- Tasks that an earlier version has delayed are not changed. Their field delay is missing, or is left over from a previous
-- try. A leftover field is recognized by a due time that is earlier than the task's score.
--
-- Retry-safe.
local now, n = milliseconds(), tonumber(ARGV[2])
for _ = 1, 1000 do
  local task = redis.call('ZRANGE', KEYS[2], -n - 1, -n - 1, 'WITHSCORES')
  if not task[1] or tonumber(task[2]) <= now then
    return {0, n}
  end
  local fields = unpacked(task[1]) or {}
  local delay, due = string.match(field(fields, 'delay') or '', '^(%d+) (%d+)$')
  -- Moving a task to an earlier score does not reorder the other tasks, so n remains a valid cursor.
  if delay and tonumber(task[2]) <= tonumber(due) and task[2] - now > delay + 1000 then
    local again = string.format('%.0f', now + delay)
    leave(KEYS[3], fields, location_at(task[2]), '')
    store(KEYS[2], again, fields)
    commit()
  else
    n = n + 1
  end
  charge(#task[1])
  if copied_bytes >= MAX_COPY_BYTES then
    break
  end
end
return {1, n}
