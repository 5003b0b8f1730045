// Package rules holds the decisions on which mutual exclusion and the order of fencing tokens depend. docs/design/audit.md lists the
// rules in the order of reading, with their tests.
//
// The package does no I/O, starts no goroutine, has no mutex and reads no clock: every fact that a rule needs is an argument.
// Package quorum collects these facts from the nodes, and acts on the results.
package rules
