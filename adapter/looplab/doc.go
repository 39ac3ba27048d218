// Package looplab stores the state of [github.com/looplab/fsm] state machines in a savepoint
// database. A transition is on disk before the callbacks of its new state run, and after a crash
// each machine resumes in the last state that was stored.
//
// [Register] registers a kind of machine, and [Store.FSM] replaces fsm.NewFSM. The rest of your
// code stays the same.
//
// For each machine, savepoint stores the current state and the metadata under the keys that you
// pass to [Store.FSM]. It logs each transition as a [Fired] event, which holds the FSM event and
// its arguments. A machine's phase is its FSM state.
//
// A [Store] is also a savepoint store, so Events, At and Query show a machine's history. To store
// and restore metadata, list its keys as the last arguments of Store.FSM. This call lists the key
// "opened by":
//
//	doors.FSM(ctx, "heaven", events, callbacks, "opened by")
//
// # What is promised
//
//   - When Event returns nil, the transition and the listed metadata are durable and the callbacks
//     have run.
//   - If the write fails, Event returns a fsm.CanceledError with the cause. The state is unchanged,
//     and no enter_ or after_ callback has run.
//   - Several goroutines may fire events at one machine; the events are serialized. With plain
//     looplab/fsm, two concurrent events can run each other's callbacks.
//   - An event that the FSM does not allow fails with the library's own error, such as
//     fsm.InvalidEventError. An event that Kind.Validate or Kind.Legal rejects fails with a
//     fsm.CanceledError that matches savepoint.ErrRefused.
//   - Two FSMs with the same ID cannot overwrite each other's transitions or metadata: once one
//     has changed either, the other gets savepoint.ErrConflict instead of storing anything.
//
// # What is not promised
//
//   - enter_ and after_ callbacks run at most once. After a crash, some or all of the callbacks of
//     each machine's last transition may not have run. To detect a crash, check whether
//     db.OpenReport().Clean is false. You can then find that transition by calling Store.Events
//     with EventRange{Newest: true, Limit: 1}. If an action must not be missed, do not run it in a
//     callback. Run it from a loop that reads the log with db.Feed and saves its position with
//     db.SaveFeedPos. The action may then run twice.
//   - before_ and leave_ callbacks run before the transition is stored, as in the library, so they
//     have already run if the write fails.
//   - An event whose destination is the current state is not a transition (fsm.NoTransitionError).
//     Such an event is not stored, but any change to the metadata is.
//   - Only the listed metadata keys are stored, because the library cannot enumerate keys. Their
//     values must be of type string, bool, int64 or float64. Metadata that enter_ and after_
//     callbacks set is stored after the transition, in a record of its own. A crash between the two
//     writes loses that metadata.
//   - SetState changes the state in memory only, so the next event is rejected.
//   - After ErrInDoubt, which means that the disk itself failed, the transition may or may not be
//     stored. You find out after a restart.
package looplab
