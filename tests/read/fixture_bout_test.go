package read_test

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// bout is a game for the tests of kinds with many finished machines.
type bout struct {
	Player string
	Stage  string
	Moves  int
	Due    time.Time
}

type (
	boutBegun struct {
		Player string
		Due    time.Time
	}
	boutMoved  struct{}
	boutStaged struct{ Stage string }
)

func (e boutBegun) Apply(b *bout, _ savepoint.Meta) error {
	b.Player, b.Stage, b.Due = e.Player, "open", e.Due
	return nil
}

func (boutMoved) Apply(b *bout, _ savepoint.Meta) error {
	b.Moves++
	return nil
}

func (e boutStaged) Apply(b *bout, _ savepoint.Meta) error {
	b.Stage = e.Stage
	return nil
}

// boutKind returns version 1.0. A bout's timer moves it to the stage "late".
func boutKind() savepoint.Kind[bout] {
	return savepoint.Kind[bout]{
		Name:       "bout",
		Events:     savepoint.Events[bout]{"begun": boutBegun{}, "moved": boutMoved{}, "staged": boutStaged{}},
		Unrecorded: true,
		Phase:      func(b *bout) string { return b.Stage },
		Final:      []string{"over", "late"},
		Labels:     func(b *bout) []string { return []string{b.Player} },
		Timer: func(s *savepoint.State[bout]) (time.Time, savepoint.Event[bout]) {
			return s.Value.Due, boutStaged{"late"}
		},
	}
}

// boutKind2 returns version 2.0, whose migration calls up, and whose rollback calls down.
func boutKind2(up, down func(*bout)) savepoint.Kind[bout] {
	convert := func(change func(*bout)) func(savepoint.Doc) (savepoint.Doc, error) {
		return savepoint.StructMigration(func(b bout) (bout, error) {
			change(&b)
			return b, nil
		})
	}
	k := boutKind()
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: convert(up), Down: convert(down)}}
	return k
}

// In these tests a kind is large from largeBouts machines, so a sweep visits 40 per pass.
const (
	largeBouts    = 10
	finishedBouts = 200
)

// boutStore is a store that outlives the databases on it, and counts what they read.
type boutStore struct {
	*memory.Engine
	heads, records, noteBytes atomic.Int64 // heads scanned, records fed, bytes written to notes
	crashed                   bool         // the next database finds an unclean close
}

func newBoutStore() *boutStore { return &boutStore{Engine: memory.New()} }

// boutEngine is one database's connection to a boutStore. It reports how the store was closed.
type boutEngine struct {
	*faulty.Memory
	clean bool
}

func (e boutEngine) OpenReport() engine.OpenReport { return engine.OpenReport{Clean: e.clean} }

// connect returns an engine on the store that updates its counts.
func (b *boutStore) connect() *faulty.Memory {
	return faulty.WrapMemory(b.Share(), faulty.BeforeScanned(func() error { b.heads.Add(1); return nil }), faulty.Fault{
		Before: func(c faulty.Call) error {
			if c.Method == "SetNote" {
				b.noteBytes.Add(int64(len(c.Value)))
			}
			return nil
		},
		Feed: func(c faulty.Feed) (uint64, error) {
			yield := c.Yield
			c.Yield = func(r engine.Record) error {
				b.records.Add(1)
				return yield(r)
			}
			return c.Run()
		},
	})
}

// start opens a database on the store, and resets the counts.
func (b *boutStore) start(t *testing.T, o savepoint.Options, k savepoint.Kind[bout]) *savepoint.Store[bout] {
	t.Helper()
	return b.startAs(t, largeBouts, o, k)
}

func (b *boutStore) startAs(t *testing.T, large int64, o savepoint.Options, k savepoint.Kind[bout]) *savepoint.Store[bout] {
	t.Helper()
	o.Engine, b.crashed = boutEngine{b.connect(), !b.crashed}, false
	b.heads.Store(0)
	b.records.Store(0)
	b.noteBytes.Store(0)
	return openBouts(t, "", large, o, k)
}

func openBouts(t *testing.T, path string, large int64, o savepoint.Options, k savepoint.Kind[bout]) *savepoint.Store[bout] {
	t.Helper()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	db := dbtest.Open(t, path, &o)
	bridge.Of(db).SetLargeKind(large)
	return dbtest.Succeeds[*savepoint.Store[bout]](t)(savepoint.Register(dbtest.AcceptRules(db), k))
}

// run calls fn between a start and a Close.
func (b *boutStore) run(t *testing.T, o savepoint.Options, k savepoint.Kind[bout], fn func(*savepoint.Store[bout])) {
	t.Helper()
	s := b.start(t, o, k)
	fn(s)
	require.NoError(t, s.DB().Close())
}

// runUnaware is like run for a process that stores no bookkeeping, such as an older release, or
// one that is killed too early.
func (b *boutStore) runUnaware(t *testing.T, k savepoint.Kind[bout], fn func(*savepoint.Store[bout])) {
	t.Helper()
	s := b.startAs(t, 1<<40, savepoint.Options{NoVerify: true}, k)
	fn(s)
	require.NoError(t, s.DB().Close())
}

// notes returns the contents of all notes, joined.
func (b *boutStore) notes(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, name := range dbtest.Succeeds[[]string](t)(b.Notes(t.Context())) {
		all.Write(dbtest.Succeeds[[]byte](t)(b.Note(t.Context(), name)))
	}
	return all.String()
}

func finishedBout(i int) string { return fmt.Sprintf("done-%04d", i) }

// openBoutIDs are the bouts that playBouts leaves open. The first one is the oldest of all.
var openBoutIDs = []string{"abandoned", "open-1", "open-2"}

// playBouts plays finishedBouts bouts up to the given stage. Player p7 has ten of them.
func playBouts(t *testing.T, s *savepoint.Store[bout], stage string) {
	t.Helper()
	due := time.Now().Add(24 * time.Hour)
	dbtest.AppendAll(t, s, openBoutIDs[0], boutBegun{"ann", due})
	var last *savepoint.Ack
	for i := range finishedBouts {
		last = s.GoUpdate(t.Context(), finishedBout(i), func(m *savepoint.Machine[bout]) error {
			return m.Append(boutBegun{fmt.Sprint("p", i/10), due}, boutMoved{}, boutStaged{stage})
		})
	}
	require.NoError(t, s.DB().Flush(t.Context()))
	require.NoError(t, last.Err())
	dbtest.AppendAll(t, s, openBoutIDs[1], boutBegun{"ann", due})
	dbtest.AppendAll(t, s, openBoutIDs[2], boutBegun{"bob", due})
}

// agedBouts returns a store on which playBouts has run.
func agedBouts(t *testing.T, k savepoint.Kind[bout]) *boutStore {
	t.Helper()
	b := newBoutStore()
	b.run(t, savepoint.Options{NoVerify: true}, k, func(s *savepoint.Store[bout]) { playBouts(t, s, "over") })
	return b
}

func listBouts(t *testing.T, s *savepoint.Store[bout], o savepoint.ListOptions) (ids []string) {
	t.Helper()
	for h, err := range s.List(t.Context(), o) {
		require.NoError(t, err)
		ids = append(ids, h.ID)
	}
	return ids
}

func lobbyOf(t *testing.T, s *savepoint.Store[bout]) []string {
	t.Helper()
	return listBouts(t, s, savepoint.ListOptions{Phase: "open"})
}
