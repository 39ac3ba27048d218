// Command cluster plays Liap Tui on several servers that share one PostgreSQL database. Its first
// argument selects its role: a server, the gateway in front of the servers, or a crowd of players.
// Kill a server while they play, and another server takes over its games.
//
// You can run a private PostgreSQL without containers or special privileges (initdb and pg_ctl may
// be in /usr/lib/postgresql/*/bin):
//
//	initdb -U postgres -A trust -D /tmp/games
//	pg_ctl -D /tmp/games -l /tmp/games.log -o '-p 5433 -k /tmp' start
//	export DATABASE_URL='postgres://postgres@127.0.0.1:5433/postgres'
//
// # How it works
//
//   - fleet.go: each server writes a heartbeat to a table, and takes unowned shards up to its fair
//     share. When a new server starts, the others release some of theirs.
//   - shard.go: a lease, which PostgreSQL checks on every write, determines who owns a shard. A
//     server that hangs until its lease has been taken over can no longer write.
//   - gateway.go: engine.ShardOf returns the shard of a game, and postgres.OwnerOf returns the
//     address of its owner. While a game has no owner, its player waits at the gateway, which
//     retries every 20 ms.
//   - room.go: a player's move and the bots' moves that follow it are one Update, which is stored
//     atomically.
//   - move.go, player.go: each move carries the seq of the state that the player saw
//     (savepoint.IfSeq). A player who does not know whether a move was stored can therefore resend
//     it, and it is applied only once. In a game where players can move at any time, savepoint.Key
//     with a unique ID for each request has the same effect.
//   - operate.go: the same binary has the commands of package cli, such as show and recover.
//
// go test starts its own PostgreSQL, kills each of two servers in turn during play, and compares
// what is stored with what was acknowledged. It uses 20 players (100 with SAVEPOINT_LONG=1) and a
// lease of 2 seconds. With -v it prints the longest wait.
//
// # What a real service also needs
//
//   - Authentication. Here, anyone who knows the name of a game can play it.
//   - More than one gateway. Gateways are stateless, so you can run any number.
//   - A PostgreSQL setup that survives the loss of its host: a synchronous standby, and backups.
//   - A suitable lease duration. After a crash, games wait for at most one lease (-lease, 5 seconds
//     here), but a server that cannot reach PostgreSQL for that long loses its shards. After a
//     clean shutdown (Ctrl-C or SIGTERM), games do not wait for the lease.
package main
