package keep_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
)

func tempFile(t testing.TB) string { return filepath.Join(t.TempDir(), "games.db") }

// open opens a database that is closed when the test ends.
func open(t testing.TB, path string, o *savepoint.Options) *savepoint.DB {
	t.Helper()
	if o == nil {
		o = &savepoint.Options{}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func register[T any](t testing.TB, db *savepoint.DB, k keep.Kind[T]) *keep.Store[T] {
	t.Helper()
	s, err := keep.Register(db, k)
	require.NoError(t, err)
	return s
}

// inMemory registers a kind in a new database.
func inMemory[T any](t testing.TB, k keep.Kind[T]) *keep.Store[T] {
	t.Helper()
	k.Name = "game"
	return register(t, open(t, savepoint.Memory, nil), k)
}

func save[T any](t testing.TB, s *keep.Store[T], id string, game *T, opts ...savepoint.WriteOption) savepoint.Head {
	t.Helper()
	head, err := s.Save(t.Context(), id, game, opts...)
	require.NoError(t, err)
	return head
}

func load[T any](t testing.TB, s *keep.Store[T], id string) *T {
	t.Helper()
	state, err := s.Load(t.Context(), id)
	require.NoError(t, err)
	return state.Value
}

// rewrite loads a game, assigns to it, and saves it.
func rewrite[T any](t testing.TB, s *keep.Store[T], id string, to T) savepoint.Head {
	t.Helper()
	game := must(s.LoadOrCreate(t.Context(), id, func() *T { return &to })).Value
	*game = to
	return save(t, s, id, game)
}

// roundTrip saves a game in a new database, and loads it again.
func roundTrip[T any](t testing.TB, k keep.Kind[T], game *T) *T {
	t.Helper()
	s := inMemory(t, k)
	save(t, s, "g", game)
	got := load(t, s, "g")
	require.EqualValues(t, 1, save(t, s, "g", got).Seq, "the loaded game differs from the stored one")
	return got
}

// lastPatch returns the payload of a game's latest record, which must be a patch.
func lastPatch[T any](t testing.TB, s *keep.Store[T], id string) []byte {
	t.Helper()
	state, err := s.Machines().Load(t.Context(), id)
	require.NoError(t, err)
	for rec, err := range s.Machines().Events(t.Context(), id, savepoint.EventRange{After: state.Seq - 1}) {
		require.NoError(t, err)
		require.IsType(t, keep.Patch{}, rec.Event)
		b, err := rec.Event.(keep.Patch).MarshalMsgpack()
		require.NoError(t, err)
		return b
	}
	require.Fail(t, "the game has no records")
	return nil
}

// command runs the stock command, which must succeed, and returns its output.
func command(t testing.TB, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), args, nil, &out, &errs), "%v: %s", args, &errs)
	return out.String()
}

// reimport exports a closed database with the stock command, and imports it into a new one.
func reimport(t testing.TB, path string) string {
	t.Helper()
	lines, copied := filepath.Join(t.TempDir(), "games.jsonl"), tempFile(t)
	require.NoError(t, os.WriteFile(lines, []byte(command(t, "export", path)), 0o600))
	command(t, "import", copied, lines)
	return copied
}

// unsaved returns what the database's health says about games that are not saved.
func (s *dens) unsaved() string {
	for _, reason := range s.Machines().DB().Health().Reasons {
		if reason.What == "unsaved_game" {
			return reason.Text
		}
	}
	return ""
}

func (s *dens) onRepair(fn func(id string, reload func(*den) error)) {
	s.kind.Repaired = fn
	s.Store = register(s.t, s.Machines().DB(), s.kind)
}

// playedDen returns a game whose host was ann, and is now "ann+".
func (s *dens) playedDen() *den {
	d := &den{host: "ann"}
	s.send(d)
	s.moves(d)
	synctest.Wait()
	return d
}

// repairs change the host of a playedDen back to ann.
var repairs = map[string]func(s *dens){
	"Recover": func(s *dens) {
		must(s.Machines().Recover(s.t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
	},
	"Redact": func(s *dens) {
		require.NoError(s.t, s.Redact(s.t.Context(), "a", func(d *den, _ *savepoint.Meta) error { d.host = "ann"; return nil }))
	},
	"another copy": func(s *dens) {
		d := load(s.t, s.Store, "a")
		d.host = "ann"
		save(s.t, s.Store, "a", d)
	},
	"a past state": func(s *dens) { save(s.t, s.Store, "a", must(s.At(s.t.Context(), "a", savepoint.AtSeq(1))).Value) },
}

//lint:ignore U1000 only its type matters
type holder[V any] struct{ v V }

type effect interface{ power() int }

type bolt struct{ damage int }

type heal struct{ target *Player }

type sum struct{ left, right effect }

func (b bolt) power() int { return b.damage }

func (*heal) power() int { return 1 }

func (s sum) power() int { return s.left.power() + s.right.power() }

func init() {
	savepoint.RegisterType("bolt", bolt{})
	savepoint.RegisterType("heal", &heal{})
	savepoint.RegisterType("sum", sum{})
}

// problems returns the problems for which Register rejects a kind.
func problems[T any](t *testing.T, db *savepoint.DB, k keep.Kind[T]) []string {
	t.Helper()
	k.Name = "game"
	_, err := keep.Register(db, k)
	kindErr, ok := errors.AsType[*savepoint.KindError](err)
	require.True(t, ok, "Register returned %v", err)
	return kindErr.Problems
}
