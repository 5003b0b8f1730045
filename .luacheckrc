-- Settings of luacheck, which make lint runs on the scripts that Redis executes.

stds.redis = {read_globals = {'redis', 'cjson', 'cmsgpack', 'struct', 'bit'}, globals = {'KEYS', 'ARGV'}}
std = 'lua51+redis'
max_line_length = false
codes = true

-- The parts of the batch script share variables, so they are checked as a whole, in the folder generated.
local batch = 'quorum/redisnode/internal/lua/'
exclude_files = {'.*/**', '**/testdata/**'}
for name in require('lfs').dir(batch) do
  if name:match('%.lua$') and name ~= 'guard.lua' and name ~= 'term.lua' and name ~= 'prolong.lua' then
    table.insert(exclude_files, batch .. name)
  end
end
files[batch .. 'generated'].ignore = {
  '542', -- an empty branch, which has only a comment in the source, stands for the continue that Lua lacks
  '311/microsLeft', '311/ownerSince', -- results of the section read-reservation, which not every place that inserts it needs
}
files[batch .. 'generated/reference.lua'].ignore = {'211', '221', '231'} -- variables that only the fast paths set or read

-- library declares that the file at path is sent in front of other scripts in folder, which may use its top-level locals.
local function library(folder, path)
  local names = files[folder].globals or {}
  files[folder].globals, files[path].ignore = names, {}
  for line in io.lines(path) do
    for name in (line:match('^local function ([%w_]+)') or line:match('^local ([%w_, ]+)') or ''):gmatch('[%w_]+') do
      table.insert(names, name)
      table.insert(files[path].ignore, '2[14]1/' .. name) -- the file itself need not read it
    end
  end
end

library('redlock/atomic', 'redlock/atomic/number.lua')
library('redlock/fence', 'redlock/fence/fence.lua')
local queue = 'redlock/taskqueue/internal/script'
for name in require('lfs').dir(queue .. '/lib') do
  if name:match('%.lua$') then
    library(queue, queue .. '/lib/' .. name)
  end
end
