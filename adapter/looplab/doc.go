// Package looplab keeps the state of machines of [github.com/looplab/fsm] in a savepoint database. A transition
// is on disk before the callbacks of its new state run, and after a crash each machine is in the last state that
// was stored.
//
// [Register] makes a kind of machines known, and [Store.FSM] takes the place of fsm.NewFSM. The rest of a program
// stays as it is.
//
// What savepoint keeps of a machine is its state and the metadata that the program names, and in its log each
// transition: [Fired], with the event and its arguments. The phases of a machine are its states.
//
// A [Store] is a savepoint store too: Events, At and Query show what happened to a machine. Metadata comes back if its
// keys are named after the callbacks: doors.FSM(ctx, "heaven", events, callbacks, "opened by").
//
// # What is promised
//
//   - When Event returns nil, the transition and the named metadata are durable and the callbacks have run.
//   - When storing fails, Event returns a fsm.CanceledError with the reason, the state is the old one, and no enter_ or
//     after_ callback has run.
//   - Several goroutines may fire at one machine: their events take turns. With the library alone two events at once
//     can run each other's callbacks.
//   - What the FSM itself does not allow is the library's own error, such as fsm.InvalidEventError. What Validate or
//     Legal of the kind refuses is a fsm.CanceledError that matches savepoint.ErrRefused.
//   - Two FSMs with the same id cannot overwrite each other: the one that is behind gets savepoint.ErrConflict.
//
// # What is not promised
//
//   - enter_ and after_ callbacks run at most once. After a crash those of the last transition of each machine may be
//     missing, in part or all of them. Where db.OpenReport().Clean is false, Events with Newest and Limit: 1 returns
//     that transition. An action that must not be missed reads the log with db.Feed and keeps its place with
//     db.SaveFeedPos; it may run twice.
//   - before_ and leave_ callbacks run before the transition is stored, as in the library, and have run if storing
//     fails.
//   - Events that lead to the state that the machine is in are no transitions (fsm.NoTransitionError). Only changed
//     metadata is stored for them.
//   - Metadata is stored under the named keys only, because the library cannot list the others, and only as string,
//     bool, int64 or float64. What enter_ and after_ callbacks set is a record of its own: a crash between the two
//     loses it.
//   - SetState changes the state in memory only. The next event is refused.
//   - ErrInDoubt: when the disk itself fails, the transition may be stored or not. The next start shows which.
package looplab
