-- opened.lua: open this server for votes, as an operator may who knows that nobody holds a lock.
--
-- KEYS[1]  redlock:meta; for its fields see quorum/redisnode/internal/lua/guard.lua
--
-- Returns OK. Retry-safe: a repetition writes the same, except for the time.
local run = string.match(redis.call('INFO', 'server'), 'run_id:(%w+)')
local now = redis.call('TIME')
local micros = string.format('%.0f', tonumber(now[1]) * 1000000 + tonumber(now[2]))
redis.call('HSET', KEYS[1], 'run', run, 'open', run, 'born', micros)
return redis.status_reply('OK')
