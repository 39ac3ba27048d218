// Package postgres is an engine that stores a savepoint database in PostgreSQL, for programs that outgrow one machine. The program
// stays the same:
//
//	e, err := postgres.Open(ctx, "postgres://game@db.example/games", postgres.Options{Shard: "eu-17", Addr: "10.0.0.5:7350"})
//	db, err := savepoint.Open("eu-17", &savepoint.Options{Engine: e})
//
// # Shards
//
// A shard is a schema of the database, with tables of its own. One process at a time owns it, for as long as it holds a lease,
// and serves machines from memory as with a file. A fleet has more shards than processes: engine.ShardOf says in
// which one a machine is, and OwnerOf says which process serves that one, so that a gateway can route to it.
//
// The lease is in the row that each write updates anyway. So the database refuses each write of a process that does not own the shard any
// more, whatever that process believes. If an owner dies, another process has the shard after at most one lease; after Close, at once.
//
// With Options.Shared several processes write to a shard at once, and with Options.ReadOnly a process follows what others write.
//
// # What is stored
//
// A write is acknowledged when PostgreSQL has committed it. Open refuses a server with fsync or synchronous_commit off, and an open shard does not use what is switched off later. A group of writes is
// one transaction and one round trip, however many machines it has, and a machine that is not in memory is read in one round trip.
//
// When a connection is lost, the engine finds out whether the newest transaction is stored, and sends it again if it is not. No write is lost,
// and none is stored twice. While the database does not respond, calls wait up to Options.Timeout, and return
// engine.ErrUnavailable after that. The engine goes on when the database is back.
//
// # Leases
//
// docs/SCALING.md says when to use this engine, and what happens when something fails. Open waits for the lease of an
// owner that is gone, and watches that owner for a third of the lease first: call it as soon as a server is missed.
// Each machine is read when it is first used. If the clock of the database is set, an owner that is alive keeps its
// shard, and one that is gone loses it after its lease. This shows who owns a shard:
//
//	SELECT addr, owner, until > now() AS alive, pos, writes FROM "eu-17".state;
//
// # Followers
//
// A follower (Options.ReadOnly) needs ReadOnly and Shared in savepoint.Options, and supports Feed,
// Watch, Load, List and queries. Its URL may lead to a standby, which lags slightly. There it polls
// for changes ten times a second; otherwise writers notify it.
//
// The first List by label, phase or time reads all heads of the kind. Later ones read only the
// heads that have changed, and the same holds with Options.Shared. All heads are read again after a
// new owner has opened the shard or the server has restarted, and for as long as a release without
// [Engine.Changes] writes to it.
//
// # Rights
//
// Open creates the schema of a shard, for which the role needs CREATE on the database. Or create it yourself, owned by
// the role: CREATE SCHEMA "eu-17" AUTHORIZATION game. Followers and gateways need USAGE on the schema and SELECT on its
// tables; a follower is only notified if it may also UPDATE the table state, and otherwise looks for news.
//
// # Connections
//
// A process has one connection for each shard that it writes to. All its engines with the same URL
// share the rest: one connection for reads, and one for notifications if any of them is a follower
// or uses Options.Shared. So 64 shards on up to 16 servers fit the default max_connections of 100.
// docs/SCALING.md has a table.
//
// While reads are waiting, a process opens up to 16 connections for them, of which one shard can
// use 4. Set pool_max_conns in the URL to change the 4, and the 16 with it, if the database is far
// away. The processes divide what is free below four fifths of max_connections among themselves,
// and exceed that only if no read has finished for a second. Additional connections are closed
// after 10 idle seconds (pool_max_conn_idle_time). If the server has no connection left, reads use
// those that are open, and Open returns ErrUnavailable after Options.Timeout.
//
// TLS, timeouts and several servers are settings of the URL, as for psql:
//
//	postgres://game@db1.example,db2.example/games?sslmode=verify-full&sslrootcert=/etc/ca.pem&target_session_attrs=read-write&pool_max_conns=32
//
// pgbouncer must be in session mode (pool_mode = session), because the engine uses prepared
// statements, session settings and LISTEN. Open rejects other modes before it sets anything. The
// engine cannot see the size of pgbouncer's pool (default_pool_size, 20 by default), so allow for
// the maximum: one connection for each shard and 18 for each process, or 6 for each shard if that
// is fewer. In a smaller pool connections wait: Open returns ErrUnavailable after Options.Timeout,
// and an owner that has lost its connection may not get another one within its lease.
//
// # Standby
//
// Set synchronous_standby_names on both servers, because the standby uses its own setting after it was promoted:
// without it, the next fail-over loses acknowledged writes. Name both servers in the URL with
// target_session_attrs=read-write. The engine finds the new primary by itself after the standby was promoted. Writes
// wait while there is no standby that responds. If somebody cancels such a wait (pg_cancel_backend), the write is not
// acknowledged: the engine waits again, until a standby has it.
//
// # Durability
//
// Open refuses a server with fsync or synchronous_commit off, unless Options.AcceptLoss is set. An open shard keeps the
// synchronous_commit with which its connection began, and never uses off: after you set a stronger one, such as
// remote_apply, end its connections, and it makes new ones. Each new connection looks at fsync; while that is off,
// writes return ErrUnavailable. Time limits that the role has, such as statement_timeout, do not count for the engine:
// Options.Timeout does.
//
// # Backups
//
// Backups are those of PostgreSQL: pg_dump -n '"eu-17"' copies one shard, and a base backup with its WAL restores all
// of them at any moment. DB.BackupFile returns ErrUnsupported; savepoint-copy makes a file of a shard, which every verb
// of the command line reads. Encryption, too, is that of the database and its disks: savepoint.Options.Encryption is
// for files. Keys of single machines (Kind.Erasable) work as with a file.
//
// # Vacuum
//
// The table state has one row that changes with each write: autovacuum keeps it small, if no transaction stays open for
// hours. Look for those in pg_stat_activity.
//
// # Queries
//
// Queries by time use an index, whatever the order of the timestamps. Queries by actor or name read
// the records in the order of their positions, within the query's times if it has any. If they are
// frequent in a large shard, add an index, which the engine's statements will use:
//
//	CREATE INDEX CONCURRENTLY ON "eu-17".events (actor, pos);
//
// # Upgrading
//
// If a shard from an earlier release lacks them, its next writer adds two columns and two indexes
// in the background, using one more connection and one shard of the database at a time. Writes
// continue, except for up to 100 ms in each attempt to add a column. The indexes wait for older
// transactions, such as a running pg_dump. Until they exist, queries by time read all records and a
// follower's List reads all heads. Earlier releases can still read and write the shard, also
// concurrently.
//
// The upgrade needs the role that owns the tables. With any other role the shard works without the
// indexes, and the engine logs a warning to slog.Default.
//
// # Limits
//
// One step has at most 64 MiB (Options.MaxStep, up to 256 MiB), and all writes of the shard wait while it is on its
// way. The key of a machine, its kind and id together, has at most 2,000 bytes.
//
// The engine needs no extension. Other databases with the protocol of PostgreSQL, such as YugabyteDB and CockroachDB,
// are not tested. They would need the same isolation of transactions, functions in PL/pgSQL, and statements with
// several changes; the row that all writes of a shard update may be slow there.
//
// # Moving a file
//
// docs/SCALING.md shows the command savepoint-copy. In a module that requires this one, this builds it for machines
// without Go:
//
//	go build -o . github.com/liap-tui/savepoint/engine/postgres/cmd/savepoint-copy
package postgres
