// Package history reads the past states of a machine, and returns to them.
//
// A [Point] names a place in a machine's history, and [ResolvePoint] finds its record. These are
// the entry points:
//
//   - [ReadAt] and [ReadStates] read the states at and after a point.
//   - [Revisions] and [LivesFrom] list what a log contains, and [Outcome] looks for one write.
//   - [RevertTo] and [Preview] implement undo and redo.
//   - [SplitBy] finds the transactions of which going back changes only one side.
//   - [Fork] starts a new machine from a past state.
//
// Other features also use [CheckPast], which rejects a replayed state that is not what was played,
// and [Correction], which recomputes states after a bug in Apply has been fixed.
package history
