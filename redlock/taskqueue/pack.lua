-- pack.lua: head of the scripts that need the server's time, or keep entries in a sorted set.

-- milliseconds returns this server's time since 1970, so that clients' clocks do not matter.
local function milliseconds()
  local now = redis.call('TIME')
  return now[1] * 1000 + math.floor(now[2] / 1000)
end

-- pack encodes a list of strings as one string: each is preceded by its length and a colon. It accepts
-- any bytes, and does not need the cmsgpack library, which some servers lack.
local function pack(list)
  local out = {}
  for i, item in ipairs(list) do
    item = tostring(item)
    out[i] = #item .. ':' .. item
  end
  return table.concat(out)
end

-- unpacked decodes such a string. It returns nil if the text is invalid.
local function unpacked(text)
  local out, at = {}, 1
  while at <= #text do
    local length, from = string.match(text, '^(%d+):()', at)
    if not length or from + length - 1 > #text then
      return nil
    end
    at = from + length
    out[#out + 1] = string.sub(text, from, at - 1)
  end
  return out
end
