// Package verification compares the replay of a machine with what is stored: its snapshots, digests
// and phases.
//
// [Verify] checks one machine on request, and [Machines] checks machines in the background for
// package maintain. Both use a [Verifier], as do compaction and the rehearsal.
//
// Subpackage scrub reads everything that the engine stores, to detect corruption. [ScrubStore]
// connects it to a database, and [Damages] lists what it has found.
package verification
