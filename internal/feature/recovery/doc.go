// Package recovery repairs machines whose state is wrong or cannot be loaded.
//
// These are the entry points:
//
//   - [Recover] restores the state of a machine at a point, and [Recoveries] lists past recoveries.
//   - [Mark] names the record that caused an error, so that a recovery can stop before it.
//   - [RecoverAll] checks all machines, and recovers or quarantines those that fail.
//   - [Rebuild] recomputes a state from its events after a bug in Apply has been fixed.
//   - [SetFields] and [PreviewSet] implement the command set, which assigns individual fields.
package recovery
