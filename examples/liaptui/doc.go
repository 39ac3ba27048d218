// Command liaptui lets bots play Liap Tui at many tables at once and keeps every move in one
// savepoint file. Stop it or kill it at any time: the next run continues at the last acknowledged
// move of each table. With -http people play, too.
//
// A seat belongs to the browser that took it, by a cookie; the file has only a hash of that. When a
// person's time is up (-turn), a bot makes the move, and the next time there is half as much. With
// -db :memory: nothing is stored. -verify changes nothing, and its exit code is 1 if any game
// differs.
//
// # What it shows
//
//   - game/ is a pure game: state, rules, bots. It does not import savepoint. Package stored
//     describes it to savepoint: a type for each event, with Check and Apply, and one Kind with
//     phases, legal changes and Validate.
//   - table.go is a game loop that does not wait for the disk: GoUpdate passes the live state to
//     the bots and appends their move; the loop keeps the acks of the last 32 moves, and before the
//     next move it waits for the oldest.
//   - web/ is the table for people, with the standard library alone. clock.go is the whole game
//     loop: a Kind.Timer makes the moves of the server, of bots and of players whose time is up, so
//     that a restart has nothing to resume. see.go says what each player sees, for package view.
//     move.go writes what players do: a Key makes a move that is sent twice count once.
//   - page.go routes requests to the tables, and to package inspect for all games.
//   - serve.go runs the server with package handover, so that starting it again replaces it during
//     a game.
//   - resume.go lists the machines after a start. A head contains phase and seq, so no game is
//     replayed to find the unfinished ones.
//   - The random choices of the bots for a move depend on seed, table, game and the number of the
//     move (id.go). So a run that was killed ends with exactly the games of a run that was not, and
//     a test that kills it repeatedly with kill -9 compares them. The events contain the deals and
//     every decision: a replay needs no random source, and another -seed changes no move that was
//     made.
//   - verify.go calls Store.Verify, then replays the events once more itself and checks the rules
//     after each.
//
// # Limits
//
//   - Only one process at a time can open the file. A second one takes over if both have -http with
//     a fixed port, except on Windows. Otherwise it reports that the file is in use, and exits.
//   - Without -pace, up to 32 moves of a table are played before the first of them is on disk. A
//     kill loses those that were not acknowledged; the bots make them again.
//   - If an older run used more tables, the games of the tables beyond -tables are not continued.
package main
