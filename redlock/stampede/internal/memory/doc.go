// Package memory keeps copies of a cache's values in the memory of a process. It decides which copies may be kept, and how far
// each may be trusted. It does no I/O: the cache reads, writes and subscribes, and reports to a [Tier] what has happened.
//
// # Rules
//
//  1. The cache takes a [Ticket] before it sends a read or a write, or calls a loader whose value it cannot store. The age and
//     the TTL of the resulting copy count from that moment.
//  2. A change deletes the copy, and voids all earlier tickets of the key. A change is a notification, or the end of a write of
//     this cache, whether it has succeeded or not. The only exception is a write's own notification, which leaves that write's
//     ticket and copy alone.
//  3. A copy is [Current] only if the key's subscription was confirmed before the ticket was taken, and has lasted since. Every
//     change that the copy does not include is then announced on that subscription.
//  4. A copy is Current only for [MaxUnheard] after a time up to which all notifications have arrived. Each hit checks that, because
//     the goroutine that receives them may not have run yet, as after a freeze of the process.
//  5. No copy is more than a [Fallback] after the maximum age, and none is returned after its TTL. This rule needs no
//     notification, so it holds if notifications are lost without a sign.
//
// slot.go has these rules, and tier.go limits the number of keys.
//
// # Limits
//
// A Tier never has more keys, and never asks for more subscriptions, than its capacity. It counts keys, not bytes. It runs one
// goroutine, from its first key until [Tier.Close].
package memory
