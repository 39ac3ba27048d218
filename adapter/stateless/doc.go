// Package stateless keeps the state of state machines of [github.com/qmuntal/stateless] in a savepoint
// database. A transition is on disk before the entry actions of its new state run, and after a crash each
// machine is in the last state that was stored.
//
// [Register] makes a kind of machines known, and [Store.Machine] takes the place of NewStateMachine. The rest
// of a program stays as it is. Where it needs both packages, import this one under another name.
//
// What savepoint keeps of a machine is its state, and in its log each transition: [Fired], with the trigger and
// its arguments. The phases of a machine are its states. Triggers that are ignored or handled by an internal
// transition change no state, and nothing is stored for them.
//
// A [Store] is a savepoint store too: Events, At and Query show what happened to a machine. States are strings,
// integers with a String method, or types with MarshalText and UnmarshalText. They are stored by name, so constants may
// be added and change their order.
//
// # What is promised
//
//   - When Fire returns nil, the transition is durable and its actions have run, also if several goroutines fire at one
//     machine. Only in an action does nil mean that the trigger is queued, as in the library.
//   - When storing fails, Fire returns the error, the state is the old one, and no entry action has run.
//   - A trigger that the state or a guard does not permit is refused with an error that matches savepoint.ErrRefused.
//   - Parts of a program that each have a Machine with the same id cannot overwrite each other: the later one gets
//     savepoint.ErrConflict.
//
// # What is not promised
//
//   - Entry actions run at most once. After a crash those of the last transition of each machine may be missing, in
//     part or all of them. Where db.OpenReport().Clean is false, Events with Newest and Limit: 1 returns that
//     transition. An action that must not be missed reads the log instead and may run twice:
//     Example_actionsThatMustRun.
//   - Exit actions run before the transition is stored, as in the library, and have run if storing fails.
//   - Queued triggers, which an action has fired, are in memory only: a crash or a panic loses those that are not
//     handled yet.
//   - Data of your own, such as the volume of a call, is not in the state of a machine. Keep it in a kind of savepoint.
//   - ErrInDoubt: when the disk itself fails, the transition may be stored or not. The next start shows which.
package stateless
