// Package servertest tests an engine with several servers, that is, several databases that share
// the engine's store as processes on different hosts do. It checks their histories for
// linearizability with github.com/anishathalye/porcupine, which is why it is a separate module.
//
// If you write an engine that several processes can share, first make it pass the suite in
// engine/enginetest, and then call Run from a test. The test's module needs a version or a replace
// directive for both savepoint and savepoint/servertest.
package servertest
