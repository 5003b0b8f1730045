// Package servertest has the tests of package redlock that need real Redis servers. The tests in that package's own folder use
// in-memory nodes and virtual time.
package servertest
