// Package inspect shows a database in a browser: what it does now, its machines, and any game at any move. It is mounted in one line:
//
//	http.Handle("/debug/savepoint/", inspect.Handler(db, inspect.Options{}))
//
// With the zero [Options] the page only reads, and only for the user who runs the server, on the same machine. The key ? lists the keys.
//
// # Views
//
//   - Overview: writes and their latency, machines by phase, health, space and backups.
//   - Machines: the newest ones, or a search by id, phase, age and the values of fields.
//   - A game: its timeline, and the state after any move with what the move changed. It can be played back, compared with another move, searched, followed live,
//     and shown as a player sees it ([ViewOf]). Above 10,000 moves, a slider over the whole game chooses the part that the timeline shows. A game whose newest
//     state cannot be rebuilt shows why, and up to which move it is good.
//   - Records: those of all machines, with the filters of [savepoint.Query].
//   - Days: records, and the time between them, by day in UTC. Counting stops after two seconds; the page then says so and offers to count all.
//
// Download saves a view as JSON: of a game, the whole state at the move and all records. A page that is open while the server restarts goes on by itself.
// Up to 256 pages are kept up to date; the more there are, the less often those that follow a game are, from ten times a second down to every three seconds.
//
// UUIDs, decimals, addresses and the numbers of package math/big are shown and searched as text. So
// is any other type that is stored as bytes and has a MarshalText or String method, if its kind is
// registered. Other bytes are shown in base64. A protobuf field is shown with its number, as in
// rank#1, which a search may omit.
//
// # Searching for fields
//
// A search has up to 16 conditions, separated by blanks or commas, and all of them hold. Among machines it looks at the newest states; in a game, at the whole
// state after each move. Upper and lower case are the same.
//
//	Round=3              a field of that name, at any depth, has the value; also "round 3"
//	Score>=50            also <, <= and >; != holds if no such field has the value
//	Name~bot             contains the text
//	Name="Bot 1"         a text with blanks
//	Hand=14              a list has the element
//	Players.2.Score<0    a path; Players.Score is that of any player
//	Piles                in a game: the move changed the field
//
// So "Round=3 Piles" and the button Last show who took the last pile in round 3.
//
// # Actions
//
// With [Options.Actions] a game has the button Actions, and the overview has Back up now. Each action first says what it would do, and needs a reason:
//
//	action    calls           the reason and the actor are in
//	snapshot  Store.Snapshot  the snapshot, which has the tag "inspect" and so is not pruned
//	fork      Store.Fork      the first record of the new machine
//	revert    Store.Recover   the record with the earlier state; refused if the game has gone on since the preview
//	mark      Store.Mark      the mark
//	rebuild   Store.Rebuild   the record with the new state, or a snapshot if the state is the same
//	backup    DB.BackupFile   a text file beside the copy; old copies are not removed
//
// A kind that keeps no records has its reasons in such snapshots, and cannot be marked or rebuilt. Forms and scripts of other sites cannot start an action.
//
// # Addresses
//
// Every address returns JSON to a client that does not ask for HTML, and to a browser with json in the query. Whole numbers have all their digits.
//
//	curl 'http://127.0.0.1:8080/debug/savepoint/machine?kind=cards&id=game-1&at=41'
//
// A moment (at, from) is the number of a record or a time; a time may be how long ago it was, as in 10m. An answer with next or more is a part: ask again with
// that next, or with its to as after.
//
//	./          the overview
//	machines    kind, id (its beginning), phase, within, idle, where, n, next
//	machine     kind, id, at, from, as: a state, and its differences from another
//	states      kind, id, at, as, n: up to 500 states in a row
//	timeline    kind, id, after or around: up to 10,000 records in columns, and the outline of a longer game
//	find        kind, id, where, event, actor, after: the moves that match
//	quarantine  kind, id: the report of a machine that cannot be rebuilt, {} of any other
//	records     kind, id, event, actor, from and to (phases), origin, tag, correlation, since, until, n, next; records over 8 KB come without data
//	download    the filters of records, and at: all that match, as a file
//	days        kind, since, until, all
//	live        server-sent events of the overview
//	follow      kind, id, after: server-sent events of a game; "reset" tells a client that has fallen behind to read the timeline again
//	action      POST, as application/json: action, reason or dry_run, kind, id, at, new_id (fork), head (revert: that of the dry run)
package inspect
