-- Runs DEL or EXPIRE unless one of its keys may be a lock that the gateway has not approved. The check and the command are one
-- atomic step, so a lock that is acquired in between cannot be deleted.
--
-- KEYS  the keys of the command
-- ARGV  for each key, the value with which it was approved, or ''; then the command's name, and the arguments after its keys
--
-- Returns the reply of the command, or {index of the key, value, TTL in ms, recorded} for each key that needs approval. recorded
-- is 1 if another key of the server shows that the key is a lock, and otherwise 0.

-- The value of an exclusive lock begins with 16 bytes in base64url. Their 22nd character has only two bits, so four are possible.
local exclusive = '^' .. ('[A-Za-z0-9_-]'):rep(21) .. '[AQgw]%.'
local maxValue = 256

-- hasRecord reports whether the library's key with the given name exists, with or without the hash tag of the lock's key. It
-- returns nil if it cannot tell, because the Redis user may not look or a Cluster keeps the key on another server.
local function hasRecord(key, name)
  local found = false
  for _, tag in ipairs({'', key:match('^{.-}:')}) do
    local ttl = redis.pcall('PTTL', 'redlock:' .. tag .. name) -- unlike EXISTS, PTTL is among the permissions of every feature
    if type(ttl) == 'table' then
      found = nil
    elseif ttl ~= -2 then
      return true
    end
  end
  return found
end

local function failed(reply)
  return type(reply) == 'table' and not reply.err:find('WRONGTYPE')
end

local suspects = {}
for i, key in ipairs(KEYS) do
  local ttl = redis.call('PTTL', key)
  local value = ttl >= 0 and redis.pcall('GETRANGE', key, 0, maxValue)
  if failed(value) then
    value = redis.pcall('GET', key) -- GETRANGE is an optional permission
  end
  if failed(value) then
    return value
  end
  local suspect, recorded = false, false
  if value == 'shared' then
    -- All readers store this value, so an approval would also apply to the next reader. The readers' key decides instead. Only
    -- if neither it nor the node's state can be seen is the gateway's lookup the best evidence left.
    local readers = hasRecord(key, 'readers:' .. key)
    recorded = readers or readers == nil and hasRecord(key, 'meta')
    suspect = recorded or readers == nil and value ~= ARGV[i]
  elseif type(value) == 'string' and value ~= ARGV[i] and #value <= maxValue and value:find(exclusive) then
    suspect, recorded = true, hasRecord(key, 'meta')
  end
  if suspect then
    suspects[#suspects + 1] = {i - 1, value, ttl, recorded and 1 or 0}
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
