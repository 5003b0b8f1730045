-- entry.lua: library for the scripts that read and move stream entries.
--
-- A moved entry keeps all its fields. Its field task holds the task's id, which for a plain task is the id of its first
-- entry.

-- read_entry returns the fields of an entry as a list of names and values, or nil if the entry was deleted.
local function read_entry(stream, id)
  local found = redis.call('XRANGE', stream, id, id)[1]
  return found and found[2]
end

-- MAX_COPY_BYTES is how many bytes of tasks a script copies before it returns early, so that it does not block the server
-- for long.
local MAX_COPY_BYTES = 4194304

-- copied_bytes measures the work that the script has done, for comparison with MAX_COPY_BYTES.
local copied_bytes = 0

-- charge records that the script has read or written a task of this size. A small task counts as 2 KiB, because the command
-- then takes longer than the copy.
local function charge(bytes)
  copied_bytes = copied_bytes + (bytes > 2048 and bytes or 2048)
end

local function size(fields)
  local bytes = 0
  for _, text in ipairs(fields) do
    bytes = bytes + #text
  end
  return bytes
end

-- MAX_FIELD_ITEMS is the maximum number of names and values in an entry that a script can copy: Lua limits how many values
-- unpack returns.
local MAX_FIELD_ITEMS = 4000

-- with_fields returns a copy of fields with some fields added or replaced. The argument set lists their names and values. An
-- entry with more than MAX_FIELD_ITEMS items, which this package never writes, is joined into a single payload so that it
-- cannot block the queue.
local function with_fields(fields, set)
  if #fields > MAX_FIELD_ITEMS then
    fields = {'payload', table.concat(fields, '\n')}
  end
  local out, have = {}, {}
  for i = 1, #set, 2 do
    have[set[i]] = true
  end
  for i = 1, #fields, 2 do
    if not have[fields[i]] then
      out[#out + 1] = fields[i]
      out[#out + 1] = fields[i + 1]
    end
  end
  for i = 1, #set do
    out[#out + 1] = set[i]
  end
  return out
end

local function field(fields, name)
  for i = 1, #fields, 2 do
    if fields[i] == name then
      return fields[i + 1]
    end
  end
end

-- without returns a copy of fields that lacks the named field.
local function without(fields, name)
  local out = {}
  for i = 1, #fields, 2 do
    if fields[i] ~= name then
      out[#out + 1] = fields[i]
      out[#out + 1] = fields[i + 1]
    end
  end
  return out
end

-- groups_error returns the error of XINFO GROUPS for a stream, such as a missing permission, or nil. A missing stream is not
-- an error. The command runs once per stream, and its reply is cached in groups_by_stream.
local groups_by_stream = {}
local function groups_error(stream)
  local groups = groups_by_stream[stream] or redis.pcall('XINFO', 'GROUPS', stream)
  groups_by_stream[stream] = groups
  return groups.err and not string.find(groups.err, 'no such key') and groups.err or nil
end

-- groups_of returns the reply of XINFO GROUPS; in each item, [2] is the group's name. For a missing stream it returns the
-- error reply, which has no items. Any other error aborts the script: otherwise all groups would seem destroyed, and tasks
-- with the same ordering key would run concurrently.
local function groups_of(stream)
  local err = groups_error(stream)
  if err then
    error('this needs the command XINFO: ' .. err)
  end
  return groups_by_stream[stream]
end

-- record_other_groups records the stream's other groups when a group retries or releases a task for the first time. For each
-- other group, it appends a field other_group:NAME to set, the list of fields to write. The other groups receive the
-- original entry, so they must never run this group's copy, even after this group is destroyed; see skip.lua. Groups that
-- are created later are not recorded, because the copy may be the only entry of the task that they see.
local function record_other_groups(stream, group, fields, set)
  if field(fields, 'group') then
    return set -- not the first time: with_fields keeps the groups that were recorded then
  end
  local others, reads = {}, false
  for _, each in ipairs(groups_of(stream)) do
    if each[2] == group then
      reads = true
    else
      others[#others + 1] = each[2]
    end
  end
  for _, name in ipairs(reads and others or {}) do
    set[#set + 1] = 'other_group:' .. name
    set[#set + 1] = ''
  end
  return set
end

-- without_missing_group removes the fields group and turn if the group that the task is for no longer exists. Otherwise no
-- group would run the task after a group was renamed. If an existing group has already received its own copy of the task,
-- the fields stay, and each group decides in skip.lua whether to run the task.
local function without_missing_group(stream, fields)
  local group = field(fields, 'group')
  if not group or groups_error(stream) then
    return fields -- without a reply of XINFO, assume that the group exists
  end
  for _, each in ipairs(groups_of(stream)) do
    if each[2] == group or field(fields, 'other_group:' .. each[2]) then
      return fields
    end
  end
  return without(without(fields, 'group'), 'turn')
end

-- readers_of returns the groups that run a task: the group in its field group or, if there is no such group, all groups that
-- have not received their own copy of the task.
local function readers_of(stream, fields)
  local owner, readers = field(fields, 'group'), {}
  for _, each in ipairs(groups_of(stream)) do
    if each[2] == owner then
      return {each}
    elseif not field(fields, 'other_group:' .. each[2]) then
      readers[#readers + 1] = each
    end
  end
  return readers
end

-- earlier_deliveries returns how often the task was delivered under earlier entry ids to consumers that then died.
local function earlier_deliveries(fields)
  return tonumber(field(fields, 'earlier_deliveries') or 0) or 0
end

-- settle acknowledges entries for a group, and deletes them if no other group reads the stream.
local function settle(stream, group, ...)
  redis.call('XACK', stream, group, ...)
  if #groups_of(stream) == 1 then
    redis.call('XDEL', stream, ...)
  end
end

-- check_settle_rights fails if the user is not permitted to run the commands of the function settle. A script that moves
-- entries calls it before the first write: Redis does not roll back, so a script that added a task and then failed to
-- acknowledge the old entry would add the task again on every retry. The check also counts as a write, after which a server
-- that is out of memory accepts the script's other writes. So a full server still records the outcomes of tasks.
local function check_settle_rights(stream, group)
  settle(stream, group, '0-0') -- no entry has this id
end

-- add_dead_letter copies an entry to the dead letters, with the reason and the last error.
local function add_dead_letter(stream, dead, group, consumer, id, fields, deliveries, reason, err)
  return redis.call('XADD', dead, '*', unpack(with_fields(fields, {
    'task', field(fields, 'task') or id, 'reason', reason, 'error', err, 'deliveries', deliveries,
    'origin_stream', stream, 'origin_id', id, 'group', group, 'consumer', consumer})))
end
