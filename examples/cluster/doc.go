// Command cluster plays Liap Tui on several servers that share one PostgreSQL. Its first argument
// says what it is: a server, the gateway in front of the servers, or many players. Kill a server
// while they play: another one continues its games.
//
// Without containers, a private PostgreSQL needs no rights (initdb and pg_ctl may be in
// /usr/lib/postgresql/*/bin):
//
//	initdb -U postgres -A trust -D /tmp/games
//	pg_ctl -D /tmp/games -l /tmp/games.log -o '-p 5433 -k /tmp' start
//	export DATABASE_URL='postgres://postgres@127.0.0.1:5433/postgres'
//
// # How it works
//
//   - fleet.go: each server shows in a table that it is alive, and takes shards without an owner,
//     up to its fair share. When a server is started, the others give some of theirs back.
//   - shard.go: the lease of a shard, which PostgreSQL checks with each write, decides who owns it.
//     A server that hangs and wakes up after its lease cannot write any more.
//   - gateway.go: engine.ShardOf returns the shard of a game, postgres.OwnerOf the address of its
//     owner. While a game has none, its player waits at the gateway, which tries again every 20 ms.
//   - room.go: a player's move and the moves of the bots after it are one Update, which is stored
//     as a whole or not at all.
//   - move.go, player.go: a move names the record on which the player has decided
//     (savepoint.IfSeq). So a player who does not know whether a move was stored sends it again,
//     and it is made once. In a game where players move at any time, savepoint.Key with an id for
//     each request does the same.
//
// go test starts a PostgreSQL of its own, kills each of two servers while players play, and
// compares what is stored with what was acknowledged. It has 20 players (100 with SAVEPOINT_LONG=1)
// and a lease of 2 seconds; with -v it prints the longest wait.
//
// # What a real service needs besides
//
//   - Players who log in: here, who knows the name of a game can play it.
//   - More than one gateway. They have no state, so any number can run.
//   - A PostgreSQL that survives its machine: a synchronous standby, and backups.
//   - A lease that fits. After a crash, games wait for at most the lease (-lease, 5 seconds here);
//     a server that does not reach PostgreSQL for that long loses its shards. After a clean end
//     (Ctrl-C or SIGTERM) nobody waits for the lease.
package main
