-- extend.lua: restart the visibility timeout of entries, so that no other consumer claims them.
--
-- KEYS[1]  stream    ARGV[1]  group
--                    ARGV[2]  consumer
--                    ARGV[3...]  for each entry: id, delivery count
--
-- Returns a list with a code for each entry:
--          1  extended
--          0  no longer pending
--         -1  delivered again since this attempt
--          4  deleted from the stream, and so no longer pending. XCLAIM detects this since Redis 7
--          5  canceled. The task keeps its ordering key and counts towards the limit for another visibility timeout
--
-- Retry-safe: a repeated call extends the entries again.
local stream, group, consumer = KEYS[1], ARGV[1], ARGV[2]
local codes = check_attempts(stream, group, consumer, 2)

-- claims maps each delivery count to the arguments of one XCLAIM. The count is passed because miniredis would raise it otherwise,
-- which would end the attempt.
local claims = {}
for i, code in ipairs(codes) do
  local id, deliveries = ARGV[2 * i + 1], ARGV[2 * i + 2]
  if code == 5 then
    set_marker(stream, group, id, consumer, {})
  elseif code == 1 then
    claims[deliveries] = claims[deliveries] or {'RETRYCOUNT', deliveries, 'JUSTID'}
    table.insert(claims[deliveries], #claims[deliveries] - 2, id)
  end
end
local some_deleted = false
for _, claim in pairs(claims) do
  some_deleted = #redis.call('XCLAIM', stream, group, consumer, 0, unpack(claim)) < #claim - 3 or some_deleted
end
for i, code in ipairs(some_deleted and codes or {}) do
  if code == 1 and check_attempt(stream, group, consumer, ARGV[2 * i + 1], ARGV[2 * i + 2]) == 0 then
    codes[i] = 4
  end
end
return codes
