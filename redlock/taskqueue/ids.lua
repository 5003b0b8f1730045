-- ids.lua: head of the scripts that compare the ids of entries.

local function split(id)
  local ms, number = string.match(id, '^(%d+)-(%d+)$')
  return ms, number
end
local function shorter(a, b)
  if #a ~= #b then
    return #a < #b
  end
  return a < b
end

-- less compares ids as strings, since their numbers can exceed what Lua represents exactly.
local function less(a, b)
  local ams, an = split(a)
  local bms, bn = split(b)
  if ams ~= bms then
    return shorter(ams, bms)
  end
  return shorter(an, bn)
end
