// Package stateless stores the state of [github.com/qmuntal/stateless] state machines in a
// savepoint database. A transition is on disk before the entry actions of its new state run, and
// after a crash each machine resumes in the last state that was stored.
//
// [Register] registers a kind of machine, and [Store.Machine] replaces the library's
// NewStateMachine. The rest of your code stays the same. This package has the same name as the
// library, so a file that imports both must rename one import.
//
// For each machine, savepoint stores the current state. It logs each transition as a [Fired] event,
// which holds the trigger and its arguments. A machine's phase is its state. Triggers that are
// ignored, or handled by an internal transition, do not change the state and are not stored.
//
// A [Store] is also a savepoint store, so Events, At and Query show a machine's history. States can
// be strings, integers with a String method, or types with MarshalText and UnmarshalText. They are
// stored by name, so you can add and reorder constants.
//
// # What is promised
//
//   - When Fire returns nil, the transition is durable and its actions have run, even if several
//     goroutines fire at one machine. The exception is a call to Fire from inside an action, where
//     nil means only that the trigger is queued, as in the library.
//   - If the write fails, Fire returns the error. The state is unchanged, and no entry action has
//     run.
//   - A trigger that the state or a guard does not permit fails with an error that matches
//     savepoint.ErrRefused.
//   - Two Machines with the same ID cannot overwrite each other: the later write gets
//     savepoint.ErrConflict.
//
// # What is not promised
//
//   - Entry actions run at most once. After a crash, some or all of the entry actions of each
//     machine's last transition may not have run. To detect a crash, check whether
//     db.OpenReport().Clean is false. You can then find that transition by calling Store.Events
//     with EventRange{Newest: true, Limit: 1}. If an action must not be missed, run it from a loop
//     that reads the log instead. The action may then run twice; see Example_actionsThatMustRun.
//   - Exit actions run before the transition is stored, as in the library, so they have already run
//     if the write fails.
//   - Triggers that an action fires are queued in memory only. A crash or a panic loses the ones
//     that have not been handled yet.
//   - Your own data, such as the volume of a phone call, is not part of a machine's state. Register
//     a separate savepoint kind to store it.
//   - After ErrInDoubt, which means that the disk itself failed, the transition may or may not be
//     stored. You find out after a restart.
package stateless
