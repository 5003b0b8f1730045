-- ids.lua: library for the scripts that compare entry ids.

local function split(id)
  local ms, number = string.match(id, '^(%d+)-(%d+)$')
  return ms, number
end
local function digits_less(a, b)
  if #a ~= #b then
    return #a < #b
  end
  return a < b
end

-- less reports whether entry id a is before b. It compares digits as text, since the numbers can exceed what Lua represents
-- exactly.
local function less(a, b)
  local ams, an = split(a)
  local bms, bn = split(b)
  if ams ~= bms then
    return digits_less(ams, bms)
  end
  return digits_less(an, bn)
end

-- after returns the smallest entry id greater than id, or id itself if its sequence number is too large for Lua to
-- increment.
local function after(id)
  local ms, number = split(id)
  if #number > 15 then
    return id
  end
  return ms .. '-' .. string.format('%.0f', tonumber(number) + 1)
end

-- last_delivered returns the id of the last entry that was delivered to a group, given that field of XINFO GROUPS. For a new
-- group, miniredis reports the id with which the group was created, which may lack its sequence number.
local function last_delivered(id)
  return string.find(id, '-', 1, true) and id or id .. '-0'
end

-- is_unread reports whether an entry comes after the last entry that was delivered to a group. group is an item of XINFO
-- GROUPS.
local function is_unread(group, id)
  return less(last_delivered(group[8]), id)
end
