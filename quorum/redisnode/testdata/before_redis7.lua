-- before_redis7.lua: makes the script that follows it see a server before Redis 7, in the three ways that matter to the batch
-- script. The table redis has no acl_check_cmd, SET refuses NX together with GET, and redis.call raises a string with a
-- position instead of a table.
local server = redis
local redis = setmetatable({}, {__index = function(_, name)
  if name ~= 'acl_check_cmd' then
    return server[name]
  end
end})

function redis.pcall(command, ...)
  if command == 'SET' then
    local options = {}
    for _, option in ipairs({select(3, ...)}) do
      options[option] = true
    end
    if options.NX and options.GET then
      return {err = 'ERR syntax error'}
    end
  end
  return server.pcall(command, ...)
end

function redis.call(...)
  local reply = redis.pcall(...)
  if type(reply) == 'table' and reply.err then
    error('@user_script: 1: -' .. reply.err, 0)
  end
  return reply
end

