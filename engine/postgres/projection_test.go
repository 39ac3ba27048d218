package postgres_test

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/project"
)

// Environment variables of a child process that runs the ledger.
const (
	ledgerURL    = "LEDGER_TEST_URL"
	ledgerSource = "LEDGER_TEST_SOURCE" // a file, or a shard
	ledgerStop   = "LEDGER_TEST_STOP"   // "N PREFIX": stop after the N-th statement with that prefix
)

// newLedgerURL returns the address of a new schema with the tables of the ledger.
func newLedgerURL(t *testing.T) string {
	schema := strings.ReplaceAll(newShard(), "-", "_ledger_")
	url := server(t).url("&search_path=" + schema)
	_, err := connect(t, url, nil).Exec("CREATE SCHEMA " + schema + ";" + ledgerSchema)
	require.NoError(t, err)
	return url
}

func connect(t *testing.T, url string, tracer pgx.QueryTracer) *sql.DB {
	config, err := pgx.ParseConfig(url)
	require.NoError(t, err)
	config.Tracer = tracer
	tables := stdlib.OpenDB(*config)
	t.Cleanup(func() { tables.Close() })
	return tables
}

// openMatches opens a file if source is a path, and a shared shard otherwise.
func openMatches(t *testing.T, url, source string) *savepoint.Store[Match] {
	o := savepoint.Options{Logger: slog.New(slog.DiscardHandler), Shared: !filepath.IsAbs(source)}
	if o.Shared {
		var err error
		url, _, _ = strings.Cut(url, "&search_path")
		o.Engine, err = postgres.Open(t.Context(), url, postgres.Options{Shard: source, Shared: true})
		require.NoError(t, err)
	}
	db, err := savepoint.Open(source, &o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	s, err := savepoint.Register(db, matchKind)
	require.NoError(t, err)
	return s
}

// playMatches plays matches that each have a win, an undo, a redo, another undo and a different
// winner. It returns the expected rows, and the position of the last record.
func playMatches(t *testing.T, s *savepoint.Store[Match], ids ...string) (due []string, last uint64) {
	for _, id := range ids {
		_, err := s.Append(t.Context(), id, Won{"ann"})
		require.NoError(t, err)
		for _, p := range []savepoint.Point{savepoint.BeforeLast(), savepoint.BeforeUndo(), savepoint.BeforeLast()} {
			_, err = s.Update(t.Context(), id, func(m *savepoint.Machine[Match]) error { return m.RevertTo(p) })
			require.NoError(t, err)
		}
		head, err := s.Append(t.Context(), id, Won{"bob"})
		require.NoError(t, err)
		due, last = append(due, id+":ann", id+":", id+":ann", id+":", id+":bob"), head.Pos
	}
	return due, last
}

// inBackground starts run, and returns a function that cancels it and waits for it.
func inBackground(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert.ErrorIs(t, run(ctx), context.Canceled)
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}

func awaitPosition(t *testing.T, db *savepoint.DB, pos uint64) {
	require.Eventually(t, func() bool { return db.Stats().Feeds["prizes"].Pos >= pos }, time.Minute, 5*time.Millisecond)
}

func awaitStandby(t *testing.T, db *savepoint.DB) {
	require.Eventually(t, func() bool { return db.Stats().Feeds["prizes"].Standby }, time.Minute, 5*time.Millisecond)
}

func (l ledger) rows(t *testing.T) []string {
	var all string
	require.NoError(t, l.sql.QueryRow(`SELECT coalesce(string_agg(game || ':' || player, ' ' ORDER BY pos), '') FROM winners`).Scan(&all))
	return strings.Fields(all)
}

// stopper blocks a child process after a given statement, until the process is killed.
type stopper struct {
	prefix string
	left   int
}

func (s *stopper) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(q.SQL, s.prefix) {
		s.left--
	}
	return ctx
}

func (s *stopper) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {
	if s.left == 0 {
		fmt.Println("stopped")
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}
}

// stoppedChild runs the ledger in a child process until it reaches stop, and returns a function
// that kills it.
func stoppedChild(t *testing.T, url, source, stop string) (kill func()) {
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProjection_Killed$")
	child.Env = append(os.Environ(), ledgerURL+"="+url, ledgerSource+"="+source, ledgerStop+"="+stop)
	_, err := child.StdinPipe()
	require.NoError(t, err)
	out, err := child.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	line, _ := bufio.NewReader(out).ReadString('\n')
	require.Equal(t, "stopped\n", line)
	return func() {
		require.NoError(t, child.Process.Kill())
		require.Error(t, child.Wait())
	}
}

func TestProjection_Killed(t *testing.T) {
	if url := os.Getenv(ledgerURL); url != "" {
		count, prefix, _ := strings.Cut(os.Getenv(ledgerStop), " ")
		n, _ := strconv.Atoi(count)
		t.Fatal(ledger{openMatches(t, url, os.Getenv(ledgerSource)).DB(), connect(t, url, &stopper{prefix, n})}.run(t.Context()))
	}
	url, path := newLedgerURL(t), filepath.Join(t.TempDir(), "games.db")
	var due []string
	for i, stop := range []string{"4 INSERT", "2 UPDATE", "2 commit", "9 INSERT", "2 commit"} { // the first of each is in resume
		s := openMatches(t, url, path)
		more, _ := playMatches(t, s, fmt.Sprint("a", i), fmt.Sprint("b", i))
		due = append(due, more...)
		require.NoError(t, s.DB().Close())
		stoppedChild(t, url, path, stop)()
	}
	s := openMatches(t, url, path)
	l := ledger{s.DB(), connect(t, url, nil)}
	more, last := playMatches(t, s, "last")
	var repeated atomic.Bool
	inBackground(t, func(ctx context.Context) error {
		return project.Run(ctx, l.db, "prizes", func(ctx context.Context, records []savepoint.AnyRecord) error {
			err := l.handle(ctx, records)
			if err == nil && !repeated.Swap(true) { // the reply to the commit is lost
				err = savepoint.ErrInDoubt
			}
			return err
		}, &project.Options{Resume: l.resume, Logger: slog.New(slog.DiscardHandler)})
	})
	awaitPosition(t, l.db, last)
	assert.Equal(t, append(due, more...), l.rows(t))
}

func TestProjection_RestoredBackup(t *testing.T) {
	url, dir := newLedgerURL(t), t.TempDir()
	playAndProject := func(s *savepoint.Store[Match], ids ...string) (due, rows []string) {
		l := ledger{s.DB(), connect(t, url, nil)}
		due, last := playMatches(t, s, ids...)
		defer inBackground(t, l.run)()
		awaitPosition(t, l.db, last)
		return due, l.rows(t)
	}
	s := openMatches(t, url, filepath.Join(dir, "games.db"))
	early, _ := playAndProject(s, "early")
	_, err := s.DB().BackupFile(t.Context(), filepath.Join(dir, "backup.db"))
	require.NoError(t, err)
	playAndProject(s, "lost")

	late, rows := playAndProject(openMatches(t, url, filepath.Join(dir, "backup.db")), "late1", "late2")
	assert.Equal(t, append(early, late...), rows)

	due, rows := playAndProject(openMatches(t, url, filepath.Join(dir, "unrelated.db")), "other")
	assert.Equal(t, due, rows, "as after an import, no position is valid")
}

// Only one process at a time runs a named projection. Another takes over after a kill, and after a
// clean stop.
func TestProjection_Shared(t *testing.T) {
	url, shard := newLedgerURL(t), newShard()
	s := openMatches(t, url, shard)
	due, last := playMatches(t, s, "a", "b")
	kill := stoppedChild(t, url, shard, "4 INSERT")
	l := ledger{s.DB(), connect(t, url, nil)}
	stop := inBackground(t, l.run)
	awaitStandby(t, l.db)
	kill()
	awaitPosition(t, l.db, last)
	assert.Equal(t, due, l.rows(t))

	var calls atomic.Int32
	third := openMatches(t, url, shard).DB()
	inBackground(t, func(ctx context.Context) error {
		return project.Run(ctx, third, "prizes", func(_ context.Context, records []savepoint.AnyRecord) error {
			calls.Add(int32(len(records)))
			return nil
		}, nil)
	})
	awaitStandby(t, third)
	_, last = playMatches(t, s, "c")
	awaitPosition(t, l.db, last)
	stop()
	_, last = playMatches(t, s, "d")
	awaitPosition(t, third, last)
	assert.EqualValues(t, 5, calls.Load())
}

func TestProjection_Losses(t *testing.T) {
	url, shard := server(t).url(""), newShard()
	s, other := openMatches(t, url, shard), openMatches(t, url, shard)
	catchUp := func() (lost []string) {
		stop := inBackground(t, func(ctx context.Context) error {
			return project.Run(ctx, s.DB(), "prizes", func(context.Context, []savepoint.AnyRecord) error { return nil }, &project.Options{
				Logger: slog.New(slog.DiscardHandler),
				Aside: func(r savepoint.AnyRecord, err error) error {
					assert.ErrorIs(t, err, savepoint.ErrCompacted)
					lost = append(lost, r.ID)
					return nil
				},
			})
		})
		head, err := s.Append(t.Context(), "marker", Won{"ann"})
		require.NoError(t, err)
		awaitPosition(t, s.DB(), head.Pos)
		stop()
		return lost
	}
	playMatches(t, other, "read")
	assert.Empty(t, catchUp())
	playMatches(t, other, "compacted", "purged")
	for _, id := range []string{"read", "compacted"} {
		_, err := other.Compact(t.Context(), id, savepoint.Latest())
		require.NoError(t, err)
	}
	require.NoError(t, other.Purge(t.Context(), "read"))
	require.NoError(t, other.Purge(t.Context(), "purged"))
	assert.Equal(t, []string{"compacted", ""}, catchUp())
}

// PostgreSQL marks only the last of a machine's archived records, so Unarchive must report the
// others.
func TestProjection_Unarchived(t *testing.T) {
	ctx := t.Context()
	shard, err := postgres.Open(ctx, server(t).url(""), postgres.Options{Shard: newShard()})
	require.NoError(t, err)
	db, err := savepoint.Open("shard", &savepoint.Options{Engine: shard, Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, matchKind)
	require.NoError(t, err)
	for _, id := range []string{"archived", "other", "archived"} {
		_, err := s.Save(ctx, id, Match{})
		require.NoError(t, err)
	}
	_, err = s.Compact(ctx, "archived", savepoint.Latest())
	require.NoError(t, err)
	err = project.Run(ctx, db, "p", func(context.Context, []savepoint.AnyRecord) error { return nil }, &project.Options{Logger: slog.New(slog.DiscardHandler)})
	require.ErrorIs(t, err, savepoint.ErrCompacted)
	require.Zero(t, db.Stats().Feeds["p"].Losses)
	_, err = s.Unarchive(ctx, "archived")
	require.NoError(t, err)
	assert.EqualValues(t, 1, db.Stats().Feeds["p"].Losses)
}
