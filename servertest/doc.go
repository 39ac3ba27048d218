// Package servertest tests a storage engine that several game servers share. Each simulated server
// is a savepoint.DB, and all of them use the same storage, as processes on different hosts would.
// The tests check that the servers' reads and writes are linearizable. They do so with
// github.com/anishathalye/porcupine, and this package is a separate module to keep that dependency
// out of savepoint.
//
// If you write an engine that several processes can share, first make it pass the suite in
// engine/enginetest, and then call [Run] from a test. The go.mod file of your test needs a version
// or a replace directive for both savepoint and savepoint/servertest.
package servertest
