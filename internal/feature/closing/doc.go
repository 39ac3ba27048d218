// Package closing stores the snapshots that Close takes. The next release may have other rules, so
// it must not have to replay the moves of this one. Close therefore stores a snapshot of each
// machine that has a tail: records after its latest snapshot.
//
// Shutdown calls [Prepare] while the database still accepts writes, and [Finish] once it rejects
// them. [Machines] decides which machines get a snapshot. The rehearsal relies on the snapshots,
// and calls [Machines.EnsureNoTailAtClose] to find the machines that get none.
//
// Subpackage tails finds the machines that have a tail and are not in the cache.
package closing
