-- requeue.lua: turn dead letters back into tasks, with their retry and delivery counts reset. A task with an ordering key
-- goes behind the other tasks with that key.
--
-- KEYS[1]  newest fencing token      ARGV[1]  caller's fencing token; see fence.lua
-- KEYS[2]  stream                    ARGV[2...]  ids of the dead letters
-- KEYS[3]  stream of dead letters
-- KEYS[4], KEYS[5]  see index.lua
--
-- Returns {n, rest}     n dead letters were requeued, and the last rest ids are left for another call. A call returns early
--                       if tasks are large, or if the next task needs the index and the call has not declared it
--         {-1, newest}  the caller's token is outdated
--
-- Retry-safe: a requeued task is no longer a dead letter.
local drop = {}
for _, name in ipairs({'reason', 'error', 'deliveries', 'origin_stream', 'origin_id', 'consumer', 'earlier_deliveries', 'passes', 'delay', 'turn'}) do
  drop[name] = true
end
-- This XDEL changes nothing, but fails early if the user lacks the permission. Failing after a task was added would make
-- every call add that task again.
redis.call('XDEL', KEYS[3], '0-0')
local n = 0
for i = 2, #ARGV do
  local fields = read_entry(KEYS[3], ARGV[i])
  if fields then
    if n > 0 and (field(fields, 'key') or is_indexed(fields)) and lacks_index(KEYS[2]) then
      return {n, #ARGV - i + 1} -- return now: the error NOINDEX would lose the count n
    end
    local kept = {}
    for k = 1, #fields, 2 do
      if not drop[fields[k]] then
        kept[#kept + 1] = fields[k]
        kept[#kept + 1] = fields[k + 1]
      end
    end
    if frees_at_start(kept) then -- the task has started before, so it does not take its key again
      kept = without(without(kept, 'unique_key'), 'unique_until')
    end
    enter(KEYS[2], with_fields(without_missing_group(KEYS[2], kept), {'retry_count', '0', 'ready_ms', string.format('%.0f', milliseconds())}))
    flush()
    redis.call('XDEL', KEYS[3], ARGV[i])
    n = n + 1
    charge(size(fields))
    if copied_bytes >= MAX_COPY_BYTES then
      return {n, #ARGV - i}
    end
  end
end
return {n, 0}
