// Package containers runs scenarios of package chaos on Redis servers in containers, with faults that local processes
// cannot have: a disconnected network, a memory limit, a full disk.
//
// [New] returns a [experiment.Cluster] whose servers are containers and whose clients are processes. Each client reaches
// each server through a separate seeded proxy:
//
//	containers.Prepare() // first of all, in main or TestMain
//	report, history, err := chaos.Run(ctx, scenario, containers.New(seed, containers.Options{}), settings)
//
// # Guarantee
//
// A fault is reported as begun only once it has taken effect. If this cannot be verified, the run fails with an error:
//
//   - A killed container has exited with 137, and one that was shut down with 0. It comes back with its data on disk, or
//     with an empty folder.
//   - A container that was sent a value larger than its memory limit was killed by the kernel for lack of memory.
//   - A file has filled the disk, and the server has died on the next write.
//   - The engine reports a paused container as paused, in the cgroup freezer.
//   - Nothing answers at the address of a container that was removed from its network.
//   - A server reports the time that its clock was set to.
//   - Faults that use Redis commands show in the replies: no keys or scripts are left, a write returns OOM, a new connection
//     is refused, other clients get BUSY, and DEBUG SLEEP has lasted as long as it should.
//   - Each fault of a proxy has affected a message.
//   - A promoted replica is a primary, and lacks a write that the old primary has accepted. After a migration, both shards
//     report the slot's new owner. The servers of a group reach each other in the network of their containers.
//
// Everything that a run creates is labelled with [Label] and removed at its end. A run that was killed cannot clean up:
// [Sweep] does, and every start calls it. Sweep does not remove objects that belong to running processes, or to processes
// that it cannot see: on another machine, in another container, or before a restart of this machine.
//
// # Requirements
//
// A Docker Engine (API 1.41 or later) on this machine, on Linux, that can mount folders below the temporary directory
// into containers; [Available] reports whether there is an engine. The image has redis-server 7 or later, or a server
// with the same options, such as Valkey: see [Image]. The topology [experiment.Sentinel] also requires that this machine
// reaches containers at their own IP addresses, which rootless Docker and Docker Desktop do not allow.
//
// # Limits
//
// The limits of [servers.NewSeparateProcesses] apply. Servers store their data on an in-memory file system, so machine
// crashes are not covered. A server's published port changes when it is restarted; clients do not notice, because of the
// proxies. The containers share the machine's kernel clock: only the time that a server reads through the C library is
// changed, see package clockshim.
package containers
