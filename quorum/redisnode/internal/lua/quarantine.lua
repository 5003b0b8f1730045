-- quarantine.lua: refuse to grant locks while this server may have forgotten earlier grants. guard.lua maintains the state
-- that is checked here, and describes its fields.
--
-- Key        META_KEY; the fast path reads it once per batch, together with the fields for tokens
-- Arguments  expectedRun: the run_id that guard.lua returned on the client's connection
-- Options    g  refuse the operation unless the server was opened for votes in expectedRun
--            i  like g, and also check with INFO that the process is the same and has not replicated another server
-- Replies    UNKNOWN_SERVER       the server has restarted or lost its data; the client has to call guard.lua again
--            {born, QUARANTINED}  the server has been in quarantine since the microsecond born
-- A refused operation writes nothing.

local UNKNOWN_SERVER = -4
local QUARANTINED = 2
local OPTION_CHECK_PROCESS = string.byte('i')

--@section refuse-in-quarantine
if guardOption ~= OPTION_OFF then
  --@insert read-meta
  if meta[META_OPEN] ~= expectedRun or guardOption == OPTION_CHECK_PROCESS then
    if not checkQuarantine then
      execute, checkQuarantine = loadGeneralPath(result)
    end
    refusal = checkQuarantine(expectedRun, guardOption == OPTION_CHECK_PROCESS) or refusal
  end
end

--@section general-helpers
-- checkQuarantine returns nil if this server may vote, and otherwise the reply with which it refuses.
local function checkQuarantine(expectedRun, checkProcess)
  local open, run, born, line = unpack(call('HMGET', META_KEY, 'open', 'run', 'born', 'line'))
  if checkProcess and (string.match(call('INFO', 'server'), 'run_id:(%w+)') ~= expectedRun
    or (string.match(call('INFO', 'replication'), 'master_replid2:(%w+)') or '') ~= line) then
    return UNKNOWN_SERVER
  elseif open == expectedRun then
    return nil
  end
  born = tonumber(born or nil)
  if run ~= expectedRun or not born or born > micros then
    return UNKNOWN_SERVER
  end
  return {born, QUARANTINED}
end
