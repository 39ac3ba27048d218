package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/internal/pace"
)

// An addition is a column, an index, a replica identity or an unlogged table. Unlike a migration,
// it does not change the format: every release works on a shard with or without it. A new shard has
// all additions from the start, and a writer adds missing ones in the background.
type addition struct {
	table      string
	name       string
	definition string
	index      bool
	identity   bool
	unlogged   bool // a new table with one row, and with the given column
}

// These constants index the array additions. They are in the order in which a writer adds them.
const (
	trimmedIdentity = iota
	changedColumn
	trackedColumn
	changedIndex
	timeIndex
	recoveryTable
)

// additions lists all additions. changes.go explains those that support Changes. The table trimmed
// has no key, so without a replica identity PostgreSQL rejects deletes once it is in a publication.
var additions = [...]addition{
	trimmedIdentity: {table: "trimmed", name: "a replica identity", identity: true},
	changedColumn:   {table: "machines", name: "changed", definition: "bigint"},
	trackedColumn:   {table: "state", name: "tracked", definition: "bigint NOT NULL DEFAULT 0"},
	changedIndex:    {table: "machines", name: "machines_by_change", definition: "(changed) WHERE changed IS NOT NULL", index: true},
	timeIndex:       {table: "events", name: "events_by_time", definition: "(at, pos)", index: true},
	recoveryTable:   {table: "savepoint_recovery", name: "noticed", definition: "timestamptz", unlogged: true}, // see recovery.go
}

// create returns the SQL that makes the addition in a shard that is not in use yet.
func (a *addition) create() string {
	if a.unlogged {
		return fmt.Sprintf(`CREATE UNLOGGED TABLE @.%[1]s (one boolean PRIMARY KEY DEFAULT true CHECK (one), %s %s);
			INSERT INTO @.%[1]s DEFAULT VALUES`, a.table, a.name, a.definition)
	}
	if a.identity {
		return fmt.Sprintf("ALTER TABLE @.%s REPLICA IDENTITY FULL", a.table)
	}
	if a.index {
		return fmt.Sprintf("CREATE INDEX %s ON @.%s %s", a.name, a.table, a.definition)
	}
	return fmt.Sprintf("ALTER TABLE @.%s ADD COLUMN %s %s", a.table, a.name, a.definition)
}

// copyPrivileges gives a new table the owner and the grants of the table nodes, into which every
// writer inserts. Otherwise other roles could not use the new table, and their pg_dump would fail.
const copyPrivileges = `DO $$ DECLARE
	model regclass := to_regclass($q$@.nodes$q$);
	added text := $q$@.%s$q$;
	g record;
BEGIN
	EXECUTE concat_ws(' ', 'ALTER TABLE', added, 'OWNER TO', (SELECT relowner::regrole FROM pg_class WHERE oid = model));
	FOR g IN SELECT a.* FROM pg_class c, aclexplode(c.relacl) a WHERE c.oid = model LOOP
		EXECUTE concat_ws(' ', 'GRANT', g.privilege_type, 'ON', added, 'TO',
			coalesce(nullif(g.grantee, 0)::regrole::text, 'PUBLIC'), CASE WHEN g.is_grantable THEN 'WITH GRANT OPTION' END);
	END LOOP;
END $$`

// createOnline returns the statements that make the addition in a shard that is in use,
// without blocking writers for long.
func (a *addition) createOnline() []string {
	if a.unlogged {
		return []string{a.create() + ";" + fmt.Sprintf(copyPrivileges, a.table)}
	}
	if a.index { // An interrupted build leaves an invalid index behind.
		return []string{
			"DROP INDEX CONCURRENTLY IF EXISTS @." + a.name,
			fmt.Sprintf("CREATE INDEX CONCURRENTLY %s ON @.%s %s", a.name, a.table, a.definition),
		}
	}
	// This rewrites no row, but writers queue up behind it while it waits for the table's lock.
	return []string{"SET LOCAL lock_timeout = '100ms'; " + a.create()}
}

// findAdditions updates s.added from the catalog.
func (s *shard) findAdditions(ctx context.Context, c *pgx.Conn) error {
	var b pgx.Batch
	for i, a := range additions {
		sql := "SELECT EXISTS (SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = $2)"
		args := []any{s.quoted + "." + a.table, a.name}
		if a.index {
			sql = "SELECT EXISTS (SELECT 1 FROM pg_index WHERE indexrelid = to_regclass($1) AND indisvalid)"
			args = []any{s.quoted + "." + a.name}
		} else if a.identity {
			sql = "SELECT EXISTS (SELECT 1 FROM pg_class WHERE oid = to_regclass($1) AND relreplident IN ('f', 'i'))"
			args = args[:1]
		}
		b.Queue(sql, args...).QueryRow(func(row pgx.Row) error {
			var exists bool
			err := row.Scan(&exists)
			if err == nil {
				s.added[i].Store(exists)
			}
			return err
		})
	}
	return c.SendBatch(ctx, &b).Close()
}

// has reports whether the shard has the given element of additions. Until it does, has queries the
// catalog on every call, because another process may add it at any time.
func (s *shard) has(ctx context.Context, c *pgx.Conn, addition int) (bool, error) {
	if s.added[addition].Load() {
		return true, nil
	}
	err := s.findAdditions(ctx, c)
	return s.added[addition].Load(), err
}

// add adds an element of additions to a shard that is in use, unless it is known to exist.
func (s *shard) add(ctx context.Context, c *pgx.Conn, addition int) error {
	if s.added[addition].Load() {
		return nil
	}
	a := &additions[addition]
	for _, sql := range a.createOnline() {
		if _, err := c.PgConn().Exec(ctx, s.sql(sql)).ReadAll(); err != nil {
			return fmt.Errorf("add %s to table %s: %w", a.name, a.table, err)
		}
	}
	s.added[addition].Store(true)
	return nil
}

// upgraded reports whether the shard is known to have all additions.
func (s *shard) upgraded() bool {
	for i := range s.added {
		if !s.added[i].Load() {
			return false
		}
	}
	return true
}

var errUpgradeBusy = errors.New("another process is upgrading a shard in this database, and only one shard can be upgraded at a time")

// upgrade adds the missing additions. It retries until it succeeds or ctx is canceled, unless the
// role lacks the privilege.
func (e *shardEngine) upgrade(ctx context.Context) {
	warned := false
	pauses := pace.Backoff{First: 100 * time.Millisecond, Max: time.Minute}
	for {
		err := e.tryUpgrade(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		forbidden := codeOf(err) == codeForbidden
		if forbidden {
			err = fmt.Errorf("this role may not alter the shard's tables: open the shard with the role that owns its tables and may create tables in its schema, and keep it open until any missing indexes are built: %w", err)
		}
		pause := pauses.Next()
		if forbidden || (pause == pauses.Max && !warned && !errors.Is(err, errUpgradeBusy)) {
			slog.Warn("postgres: cannot upgrade the shard's tables; no data is affected, but queries by time and Store.List may be slow, purges may fail if the tables are in a publication, and with AcceptLoss a projection may skip records after a PostgreSQL process has crashed", "shard", e.shard.name, "error", err)
			warned = true
		}
		if forbidden {
			return
		}
		_ = pace.Rest(ctx, pause)
	}
}

// tryUpgrade makes one attempt to add the missing additions. Only one shard of a database is
// upgraded at a time, which limits the connections and the load that a deploy causes.
func (e *shardEngine) tryUpgrade(ctx context.Context) error {
	if err := e.pool.upgrading.acquire(ctx); err != nil {
		return err
	}
	defer e.pool.upgrading.release()
	s := e.shard
	// The lock below belongs to the session, so a frozen process must lose that even between statements.
	c, err := s.connect(ctx, with(writingSettings, map[string]string{"idle_session_timeout": idleLimit}))
	if err != nil {
		return err
	}
	defer closeConn(c)
	// Do not wait for the lock. A waiting statement would hold a snapshot, and the index build of
	// the process that has the lock would wait for that snapshot.
	const key = "(hashtext('savepoint-upgrade'))"
	var locked bool
	if err := c.QueryRow(ctx, "SELECT pg_try_advisory_lock"+key).Scan(&locked); err != nil {
		return err
	} else if !locked {
		return errUpgradeBusy
	}
	defer c.Exec(ctx, "SELECT pg_advisory_unlock"+key) // The server ends the session only after Close has returned.
	if err := s.findAdditions(ctx, c); err != nil {
		return err
	}
	for i := range additions {
		if err := s.add(ctx, c, i); err != nil {
			return err
		}
		if i == trackedColumn {
			if err := e.writer.startTracking(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}
