// Command liaptui has bots play Liap Tui at many tables concurrently, and stores every move in one
// savepoint file. You can stop or kill it at any time: the next run resumes each table from its
// last acknowledged move. With -http, people can play too.
//
// A cookie ties a seat to the browser that took it; the file contains only a hash of the cookie.
// When a person runs out of time (-turn), a bot makes the move. While other people are waiting, that
// person then gets half the time, and after a second miss a quarter, until they move again. With
// -db :memory:, nothing is stored. -verify does not modify the file, and exits with status 1 if any
// game differs from its replay.
//
// # What it shows
//
//   - game/ is the game alone: state, rules and bots. It does not import savepoint. Package stored
//     adapts it to savepoint, with a type for each event that has Check and Apply, and one Kind
//     with the phases, the legal transitions and Validate.
//   - table.go is a game loop that does not wait for the disk. GoUpdate passes the live state to
//     the bots and appends their move. The loop keeps the acks of the last 32 moves, and waits for
//     the oldest before it makes the next move.
//   - web/ is the browser UI for people, built with the standard library only. clock.go is its
//     entire game loop: a Kind.Timer makes the moves of the server, of bots and of players who ran
//     out of time, so there is nothing to resume after a restart. see.go defines what each player
//     sees, for package view. move.go stores the players' moves, with a Key so that a move that is
//     sent twice is applied once.
//   - page.go routes requests to the tables, and to package inspect, which shows all games.
//   - serve.go runs the server with package handover, so that a new process can replace it during a
//     game. restart.go prints how to kill it, and web/restart.go finds the move at which a game
//     resumed.
//   - resume.go lists the machines at startup. A head contains the phase and seq, so the unfinished
//     games are found without replaying any.
//   - The bots' random choices depend only on the seed, the table, the game and the move number
//     (id.go). A run that was killed and resumed therefore ends with exactly the same games as an
//     uninterrupted run, which a test checks by using kill -9 repeatedly. The events contain the
//     deals and every decision, so a replay needs no random source, and a different -seed does not
//     change past moves.
//   - verify.go calls Store.Verify, then replays the events itself and checks the rules after each
//     one.
//
// # Limits
//
//   - Only one process at a time can open the file. A second process takes over if both use -http
//     with a fixed port, except on Windows. Otherwise it reports that the file is in use, and
//     exits.
//   - Without -pace, a table plays up to 32 moves before the first of them is on disk. A kill loses
//     the moves that were not acknowledged, and the bots make them again.
//   - If an earlier run used more tables, the games at the tables beyond -tables are not resumed.
package main
