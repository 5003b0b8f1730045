-- This code goes in front of a batch script, and makes its results independent of real time:
--   - TIME returns the microseconds in the key test:now.
--   - Every TTL is stored STRETCH times as long, so that no millisecond of it passes during a test.
--   - PUBLISH appends to the list test:published.
local STRETCH = 1000000
local server = redis

local function withStoppedTime(run)
  return function(command, ...)
    local args = {...}
    if command == 'TIME' then
      local now = tonumber(server.call('GET', 'test:now'))
      return {string.format('%d', math.floor(now / 1000000)), string.format('%d', now % 1000000)}
    elseif command == 'PUBLISH' then
      server.call('RPUSH', 'test:published', args[1] .. ' ' .. args[2])
      return 1
    end
    for i = 2, #args do
      if command == 'PEXPIRE' or command == 'SET' and args[i - 1] == 'PX' then
        args[i] = string.format('%.0f', args[i] * STRETCH)
      end
    end
    local reply = run(command, unpack(args))
    return command == 'PTTL' and reply > 0 and math.ceil(reply / STRETCH) or reply
  end
end

local redis = setmetatable({call = withStoppedTime(server.call), pcall = withStoppedTime(server.pcall)}, {__index = server})
