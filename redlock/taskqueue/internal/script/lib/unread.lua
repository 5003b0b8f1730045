-- unread.lua: library that counts the entries that were not delivered to each group yet.
--
-- Redis cannot count a range without copying it, so counting stops early if the entries are many or large, or if
-- there are many groups.

-- count_entries returns the number of entries in a range, or nil if there are more than most.
local function count_entries(stream, from, to, most)
  local bytes = 0
  for n = 0, most do
    local entry = redis.call('XRANGE', stream, from, to, 'COUNT', 1)[1]
    if not entry then
      return n
    end
    from, bytes = '(' .. entry[1], bytes + size(entry[2])
    charge(size(entry[2]))
    if bytes >= MAX_COPY_BYTES / 16 then
      return nil
    end
  end
end

-- count_unread returns {group, count, ...} for each group that has at most most entries before or after its last delivered entry.
local function count_unread(stream, most)
  local counts = {}
  for _, group in ipairs(groups_of(stream)) do
    if copied_bytes >= 2 * MAX_COPY_BYTES then
      break
    end
    local last = last_delivered(group[8])
    local delivered = count_entries(stream, '-', last, most)
    local unread = delivered and redis.call('XLEN', stream) - delivered or count_entries(stream, '(' .. last, '+', most)
    if unread then
      counts[#counts + 1] = group[2]
      counts[#counts + 1] = unread
    end
  end
  return counts
end
