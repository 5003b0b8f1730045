-- scan.lua: library for the scripts that search a running queue for a task, in steps.
--
-- The search has three parts, each with a cursor: the stream, the tasks that wait for their ordering key, and the delayed
-- tasks by due time. A step reads a part only after it has read the previous parts to their end. This order cannot miss a
-- task that moves between steps. New entries and waiting tasks are added at the end, so they are ahead of the cursors. A
-- delayed task ahead of the cursor moves only when it is due. By then the server's time has passed the cursor, so if the
-- task is delayed again, its new due time is also ahead of the cursor.
--
-- Within the delayed tasks, a cursor is a lower bound of ZRANGEBYSCORE, or a bookmark. A bookmark identifies the next task to
-- read, which may share its score with any number of others. It is a list that pack encodes: the task's rank, how many tasks
-- before it have the same score and prefix, its score, its prefix, and its digest.

local function prefix_of(member)
  return sub(member, 1, 64)
end

-- digest_of distinguishes members with the same prefix. It covers their end, which has the task's id and its group.
local function digest_of(member)
  return #member .. redis.sha1hex(sub(member, -65536))
end

-- resume finds the task at a cursor. It returns the first two items of the task's bookmark, its member and its score. If other
-- tasks were added or removed, the rank in a bookmark is outdated, and resume may return a task that was already read.
local function resume(cursor, max_score)
  local rank, alike, score, prefix, digest = unpack(unpacked(cursor) or {})
  local member
  if not rank then
    member, score = read_delayed('ZRANGEBYSCORE', cursor, max_score, 'WITHSCORES', 'LIMIT', 0, 1)
    if not member then
      return
    end
    rank, alike, prefix, digest = 0, 0, '', digest_of(member)
  end
  local function is_at(guess)
    local its_score
    member, its_score = at_rank(guess)
    return its_score == score and digest_of(member) == digest
  end
  if is_at(rank) then
    return tonumber(rank), tonumber(alike), member, score
  end
  rank = first_rank(score, prefix)
  if is_at(rank + alike) then
    return rank + alike, tonumber(alike), member, score
  end
  return rank, 0, at_rank(rank)
end

-- The results of the functions that read one part of the search.
local PART_READ, STEP_OVER, SEARCH_OVER = 1, 2, 3

local function scan_stream(stream, cursors, visit)
  repeat
    local entry = redis.call('XRANGE', stream, cursors[1], '+', 'COUNT', 1)[1] -- one at a time: the next may be large
    if not entry then
      return PART_READ
    elseif visit(entry[2], entry[1]) then
      return SEARCH_OVER
    end
    cursors[1] = '(' .. entry[1]
    charge(4096 + size(entry[2])) -- XRANGE is slower than ZRANGE
  until copied_bytes >= MAX_COPY_BYTES
  return STEP_OVER
end

local function scan_delayed(part, cursors, text, visit)
  local rank, alike, member, score = resume(cursors[part], part == 2 and '(0' or '+inf')
  local first = rank
  while member and (part == 3 or tonumber(score) < 0) do
    if rank > first and copied_bytes >= MAX_COPY_BYTES then
      cursors[part] = pack({string.format('%d', rank), string.format('%d', alike), score, prefix_of(member), digest_of(member)})
      return STEP_OVER
    end
    local fields = string.find(member, text, 1, true) and unpacked(member)
    if fields and visit(fields, location_at(score), member) then
      return SEARCH_OVER
    end
    local following, its_score = at_rank(rank + 1)
    alike = its_score == score and prefix_of(following) == prefix_of(member) and alike + 1 or 0
    cursors[part], rank, member, score = '(' .. score, rank + 1, following, its_score
  end
  return PART_READ
end

-- scan runs one step of the search, and returns true if the search is complete. cursors holds the cursors of the three parts,
-- and is updated. visit(fields, location, member) is called for every stream entry, and for every delayed task whose encoded
-- form contains the string text, possibly more than once. visit returns true to end the search.
local function scan(stream, cursors, text, visit)
  local result = scan_stream(stream, cursors, visit)
  for part = 2, 3 do
    result = result == PART_READ and scan_delayed(part, cursors, text, visit) or result
  end
  return result ~= STEP_OVER
end
