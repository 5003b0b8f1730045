-- Runs DEL or EXPIRE unless one of its keys may be a lock that the gateway has not approved. The check and the command are one
-- atomic step, so a lock that is acquired in between cannot be deleted.
--
-- KEYS  the keys of the command
-- ARGV  for each key, the value with which it was approved, or ''; then the command's name, and the arguments after its keys
--
-- Returns the reply of the command, or {index of the key, value, TTL in ms} for each key that needs approval.

local suspects = {}
for i, key in ipairs(KEYS) do
  local ttl = redis.call('PTTL', key)
  local value = ttl >= 0 and redis.pcall('GET', key)
  if type(value) == 'table' and not value.err:find('WRONGTYPE') then
    return value
  end
  -- This test only has to let most data pass quickly. The gateway makes the exact one.
  if type(value) == 'string' and value ~= ARGV[i] and (value == 'shared' or #value <= 256 and value:sub(23, 23) == '.') then
    suspects[#suspects + 1] = {i - 1, value, ttl}
  end
end
if #suspects > 0 then
  return suspects
end

local command = {ARGV[#KEYS + 1], unpack(KEYS)}
for i = #KEYS + 2, #ARGV do
  command[#command + 1] = ARGV[i]
end
return redis.pcall(unpack(command))
