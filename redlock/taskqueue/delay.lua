-- delay.lua: head of the scripts that delay an entry.
--
-- delay adds an entry with the amended fields to the delayed tasks, and returns when it is due. The field delay, with the
-- delay and that time, tells later whether the server's clock was set back; see redelay.lua.
local function delay(key, fields, set, pause)
  local time, turn = milliseconds() + pause, field(fields, 'turn')
  while key == delayed and turn and #groups_of(tasks) > 1 do -- in a shared line, each group needs a location of its own
    local member = '[' .. turn_member(turn, location_at(time))
    if #members(member, member, 1) == 0 then
      break
    end
    time = time + 1
  end
  local due = string.format('%.0f', time)
  set[#set + 1] = 'delay'
  set[#set + 1] = string.format('%.0f %s', tonumber(pause), due)
  fields = amended(fields, set)
  local published = not field(fields, 'published_us') and published_at(field(fields, 'task'))
  if published then
    fields = stamped(fields, published)
  end
  store(key, due, fields)
  return due
end
