// Package stateless stores the state of [github.com/qmuntal/stateless] state machines in a
// savepoint database. A transition is on disk before the entry actions of its new state run, and
// after a crash each machine resumes in the last state that was stored.
//
// [Register] registers a kind of machine, and [Store.Machine] replaces NewStateMachine. The rest of
// your code stays the same. In a file that needs both packages, import this one under a different
// name.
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
//     goroutines fire at one machine. The exception is a call from an action, where nil means that
//     the trigger is queued, as in the library.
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
//     machine's last transition may not have run. If db.OpenReport().Clean is false, you can find
//     that transition by calling Events with Newest and Limit: 1. An action that must not be missed
//     should read the log instead, and may then run twice; see Example_actionsThatMustRun.
//   - Exit actions run before the transition is stored, as in the library, so they have already run
//     if the write fails.
//   - Triggers that an action fires are queued in memory only. A crash or a panic loses the ones
//     that have not been handled yet.
//   - Your own data, such as the volume of a phone call, is not part of a machine's state. Store it
//     in a savepoint kind.
//   - After ErrInDoubt, which means that the disk itself failed, the transition may or may not be
//     stored. You find out after a restart.
package stateless
