-- priority.lua: the order between waiting readers and writers. Like waiters.lua, it has no effect on mutual exclusion.
--
-- Readers and writers wait in the same queue, where a reader's ID ends with READER_SUFFIX. A release wakes all readers
-- ahead of the first writer, or else that writer.
--
-- Overlapping readers would keep a writer out forever. So a waiting writer reserves the key, and shared-acquire refuses
-- readers that began to wait after that writer. The queue cannot serve as the reservation: a woken writer has left the
-- queue, and entries stay behind for a while when waiters give up.
--
-- Kind       withdraw: remove a writer's reservation and its entry in the queue, and wake the waiters that it held up
-- Options    w  the writer; required
-- Replies    FREE
--
-- A key has at most one reservation. It lasts WAITER_TTL_MS if readers have refused the writer, and WAITER_GRACE_MS if a
-- release has made it. It is stored in until:<key> (waiters.lua), so that writers need no permission for a further key:
--   member  "<since> <waiter>", with the microsecond at which the writer began to wait
--   score   RESERVATION_BASE plus the microsecond at which the reservation expires. The base, 2^52, makes it the last
--           member, and keeps clients that know no reservations from pruning it

local RESERVATION_BASE = 4503599627370496
local READER_SUFFIX = '-reader'
local READER_SUFFIX_START = -7
-- A release looks at the first MAX_WOKEN waiters. Any others find the lock by polling.
local MAX_WOKEN = 1024

--@section yield-to-writer
if action == 'acquire' then
  --@insert read-reservation
  if owner and ownerSince < micros - (op.waited or 0) then
    refused = {math.ceil(microsLeft / 1000), SHARED_VALUE}
  end
end

--@section read-reservation
-- reservation is the stored member, even if it has expired. owner and ownerSince are nil unless it is still in force.
local last = call('ZRANGE', UNTIL_PREFIX .. key, '-1', '-1', 'WITHSCORES')
local reservation, microsLeft, owner, ownerSince = last[1] and tonumber(last[2]) > RESERVATION_BASE and last[1], 0, nil, nil
if reservation then
  microsLeft = last[2] - RESERVATION_BASE - micros
  if microsLeft > 0 then
    ownerSince, owner = string.match(reservation, '^(%S+) (.+)$')
    ownerSince = tonumber(ownerSince)
  end
end

--@section general-path
if kind == 'withdraw' then
  waitQueue('withdraw', key, op.waiter)
  return FREE
end

--@section reservations
-- reserve reserves the key for a writer, unless another writer has waited longer. With renew, it also replaces the
-- writer's own reservation.
local function reserve(key, id, since, ms, renew)
  --@insert read-reservation
  if not owner or owner == id and renew or owner ~= id and since < ownerSince then
    if reservation then
      call('ZREM', UNTIL_PREFIX .. key, reservation)
    end
    call('ZADD', UNTIL_PREFIX .. key, RESERVATION_BASE + micros + ms * 1000, string.format('%.0f ', since) .. id)
    call('PEXPIRE', UNTIL_PREFIX .. key, WAITER_TTL_MS)
  end
end

--@section cancel-reservation
--@insert read-reservation
if owner == id then
  call('ZREM', UNTIL_PREFIX .. key, reservation)
end

--@section wake-readers
-- If readers wait, this loop does the waking and returns, so the rest of the function wake (waiters.lua) does not run.
for _, first in ipairs(longest) do
  if string.sub(first, READER_SUFFIX_START) == READER_SUFFIX then
    local queue, wokenReader, wokenWriter = call('ZRANGE', SINCE_PREFIX .. key, 0, MAX_WOKEN - 1, 'WITHSCORES'), nil, nil
    for i = 1, #queue, 2 do
      local id = queue[i]
      local to, reads = channel(FREED_PREFIX, id), string.sub(id, READER_SUFFIX_START) == READER_SUFFIX
      if id == except then
        -- The releasing client does not wake its own waiter.
      elseif wokenWriter or wokenReader and not reads then
        -- Notify a backup, in case the woken waiters are gone. A writer behind woken readers gets a short reservation, which
        -- it has to renew.
        if publish(to, 'b', wokenWriter or wokenReader, key) and not reads then
          if wokenReader then
            reserve(key, id, tonumber(queue[i + 1]), WAITER_GRACE_MS)
          end
          break
        end
      else
        remove(key, id)
        if not publish(to, 'f', id, key) then
          -- The waiter is unreachable.
        elseif reads then
          wokenReader = id
        else
          wokenWriter = id
          reserve(key, id, tonumber(queue[i + 1]), WAITER_GRACE_MS)
        end
      end
    end
    return true
  end
end

--@section withdraw
-- withdraw removes a writer that no longer waits. It wakes the next waiters, unless a writer holds the key.
local function withdraw(key, id)
  leave(key, id, false)
  if (call('GET', key) or SHARED_VALUE) == SHARED_VALUE then
    wake(key)
  end
end
