// Package core locks, loads, replays and writes machines, and audits the application's code while
// it does so. The root package adds the typed API, package assembly opens and closes a database,
// and the packages under internal/feature build everything else from the operations below. The core
// calls a feature only through [Upcalls] and [Rollback]. It also holds the services, which cannot
// see the core, although some of them are in the folder of their feature.
//
// # Types
//
//   - A [DB] is an open database: its engine, cache, registered kinds and services.
//   - A [Kind] is a kind without its type parameter. [Kind.At] returns the [Address] of a machine.
//   - A [Machine] is one machine in memory: its lock, its head and its latest state.
//   - A [Draft] is one machine's part of a write that is under construction.
//   - An [Ack] is the future result of a write.
//
// The core passes the application's data as any. For a state type S, a state (st) is a *State[S], a
// value is the *S in it, and enc is the encoding of that value.
//
// Comments use the public names for what the application calls and declares, such as Store.Append,
// Register, Shutdown, Options.Shared and Kind.Normalized. DB, Kind, Machine and Ack exist in both
// packages, so where it matters, "public" marks the type of the root package.
//
// # Writing
//
// [DB.WriteEvent] shows all steps of a move. For any other write, [DB.Write] locks a machine, and
// calls your function with a draft. Fill the draft with methods such as [Draft.Append],
// [Draft.Replace] and [Draft.Snapshot], or return an error to reject the write.
//
// Write returns once the write is queued. One goroutine, the committer, stores the queued writes in
// groups and resolves their Acks. [WaitForWrite] waits for that, and retries if another process
// wrote first. [DB.Update] writes to several machines atomically.
//
// # Rewriting
//
// [DB.Rewrite] changes what is already stored, as a compaction, a redaction or a recovery does. It
// locks a machine without loading it, and waits until none of its writes are queued. Your
// [Rewriting] then queues one write, with [DB.PushDraft], [DB.PushHead] or [DB.PushPurge].
//
// # Reading
//
// A machine in memory may be ahead of the engine. [DB.ReadDurable] reads it, and waits until what
// you saw is durable. [DB.Acquire] only locks and loads it, until you call [DB.Release].
//
// [DB.LogOf] returns a machine's [StoredLog], and [DB.PagesOf] reads its records page by page. Call
// [DB.AwaitDurable] first if the stored log must include the earlier writes. Reading a log needs no
// lock, so a rewrite can intervene: [LogVersion] detects that, and [RetryRewritten] starts again.
//
// [DB.ReadState] computes a state from a machine's snapshots and records. To follow a state record
// by record, use a [Replay].
//
// # A feature's own data
//
// [Attached] gives a feature a value of its own type for each DB or Kind, so that the core needs no
// field for it.
package core
