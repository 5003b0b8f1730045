-- publish.lua: add a task that is delayed, or has an ordering key, a uniqueness key or a deduplication key.
--
-- KEYS[1]  stream                                  ARGV[1]  delay in milliseconds, 0 for none
-- next     deduplication key, if ARGV[2] > 0       ARGV[2]  TTL of the deduplication key in milliseconds, 0 for no key
-- next     delayed tasks, if ARGV[1] > 0           ARGV[3]  prefix of the id, if the task is delayed or has an ordering key
-- last two, if needed: see index.lua               ARGV[4...]  names and values of the entry's fields
--
-- Returns {1, id}        added; id is the task's id
--         {0, id}        not added: id is an earlier task with the same deduplication key or uniqueness key
--         {2, holds...}  not added: some holds on the uniqueness key are stale (see unique.lua). Run relocate.lua, then retry
--
-- Retry-safe only while the deduplication key or the uniqueness key is taken. Otherwise a repeated call adds the task again.
local stream, delay_ms, ttl = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2])
local fields = {unpack(ARGV, 4)}
local existing_id = ttl > 0 and redis.call('GET', KEYS[2])
if existing_id then
  return {0, existing_id}
end
if field(fields, 'unique_key') and open_index(stream) then
  local holder, stale = find_holder(fields)
  if holder then
    return {0, holder}
  elseif #stale > 0 then
    return {2, unpack(stale)}
  end
end
if ttl > 0 then
  -- With XX this SET changes nothing, since the key does not exist. If the server rejects SET, the script fails here, before
  -- the task is added.
  redis.call('SET', KEYS[2], '', 'XX', 'PX', ARGV[2])
end

if delay_ms > 0 or field(fields, 'key') then
  fields = with_published(fields, microseconds())
end
local id
if delay_ms > 0 then
  local due = string.format('%.0f', milliseconds() + 1 + delay_ms)
  id = ARGV[3] .. '-' .. field(fields, 'published_us') .. '-' .. due -- the two times in the id let find_delayed avoid a scan
  store(KEYS[ttl > 0 and 3 or 2], due, with_fields(fields, {'task', id, 'ready_ms', due, 'delay', ARGV[1] .. ' ' .. due}))
else
  id = enter(stream, fields, ARGV[3])
end
flush()
if ttl > 0 then
  redis.call('SET', KEYS[2], id, 'PX', ARGV[2])
end
return {1, id}
