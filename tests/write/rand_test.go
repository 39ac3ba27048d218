//go:build slow

package write_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type shoe struct {
	Cards []int
	Dice  []int
}

// shuffled shuffles 52 cards and rolls some dice, using one generator for both.
type shuffled struct{ Dice int }

func (e shuffled) Apply(s *shoe, m savepoint.Meta) error {
	s.Cards, s.Dice = m.Rand().Perm(52), nil
	for range e.Dice {
		s.Dice = append(s.Dice, 1+m.Rand().IntN(6))
	}
	return nil
}

// peeked tries to see in its Check what Apply will draw.
type peeked struct{}

var seen []int

func (peeked) Check(_ *shoe, m savepoint.Meta) error {
	seen = m.Rand().Perm(52)
	return nil
}

func (peeked) Apply(s *shoe, m savepoint.Meta) error {
	s.Cards = m.Rand().Perm(52)
	return nil
}

func shoes(t *testing.T, db *savepoint.DB) *savepoint.Store[shoe] {
	s, err := savepoint.Register(db, savepoint.Kind[shoe]{Name: "shoe", Events: savepoint.Events[shoe]{"shuffled": shuffled{}, "peeked": peeked{}}, Unrecorded: true,
		Snapshot: savepoint.SnapshotPolicy{Events: 7}})
	require.NoError(t, err)
	return s
}

// TestMeta_Rand checks that Apply draws the same numbers in every replay, even after reopening, and
// that no two records draw the same numbers.
func TestMeta_Rand(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := shoes(t, db)
	var saw []shoe // by seq - 1
	seen := map[string]bool{}
	for range 100 {
		_, err := s.Append(ctx, "a", shuffled{Dice: 5})
		require.NoError(t, err)
		st, err := s.Load(ctx, "a")
		require.NoError(t, err)
		saw = append(saw, st.Value)
		seen[fmt.Sprint(st.Value)] = true
	}
	assert.Len(t, seen, 100)
	require.NoError(t, db.Close())

	db = dbtest.Open(t, path, &savepoint.Options{Cache: savepoint.CacheOptions{Off: true}})
	s = shoes(t, db)
	for i := range saw {
		st, err := s.At(ctx, "a", savepoint.AtSeq(uint64(i+1)))
		require.NoError(t, err)
		require.Equal(t, saw[i], st.Value, "after record %d", i+1)
	}
	r, err := s.Verify(ctx, "a")
	require.NoError(t, err)
	assert.True(t, r.OK(), r)
	assert.Positive(t, r.States)

	_, err = s.Fork(ctx, "a", savepoint.AtSeq(50), "b")
	require.NoError(t, err)
	_, err = s.Append(ctx, "b", shuffled{Dice: 5})
	require.NoError(t, err)
	fork, err := s.Load(ctx, "b")
	require.NoError(t, err)
	assert.NotEqual(t, saw[50], fork.Value, "a fork must not show what comes next")

	_, err = s.Append(ctx, "a", peeked{})
	require.NoError(t, err)
	st, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.NotEqual(t, seen, st.Value.Cards, "Check must not know what Apply draws")
}

// chronicle keeps the Meta of its latest record, so Meta may only contain types that are allowed in
// a state.
type chronicle struct {
	Last savepoint.Meta
	Drew int
}

type chronicled struct{ Draws bool }

func (e chronicled) Apply(d *chronicle, m savepoint.Meta) error {
	d.Drew = 0
	if e.Draws {
		d.Drew = 1 + m.Rand().IntN(1<<30)
	}
	d.Last, outlived = m, m
	return nil
}

var outlived savepoint.Meta // from the latest Apply

// TestMeta_InState checks that a state may contain a Meta, that it is unchanged after a restart,
// and that it cannot draw another record's random numbers.
func TestMeta_InState(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	kind := savepoint.Kind[chronicle]{Name: "chronicle", Events: savepoint.Events[chronicle]{"written": chronicled{}}, Unrecorded: true}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	for i := range 10 {
		_, err := s.Append(ctx, "a", chronicled{Draws: i%2 == 0}, savepoint.By("ann"))
		require.NoError(t, err)
		assert.NotSame(t, outlived.Rand(), outlived.Rand(), "the Apply has ended: each call has numbers of its own")
	}
	want, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, "ann", want.Value.Last.Actor)
	require.NoError(t, db.Close())

	s, err = savepoint.Register(dbtest.Open(t, path, nil), kind)
	require.NoError(t, err)
	got, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, want.Value, got.Value)
	r, err := s.Verify(ctx, "a")
	require.NoError(t, err)
	assert.True(t, r.OK(), r)
}

// TestMeta_Rand_Travels moves a game with 20 deals through every operation that copies records, and
// compares the deck after each deal.
func TestMeta_Rand_Travels(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	kind := savepoint.Kind[shoe]{Name: "ledger", Events: savepoint.Events[shoe]{"shuffled": shuffled{}}, Unrecorded: true, // spoil expects this name
		Snapshot: savepoint.SnapshotPolicy{Events: 8, Every: -1, Keep: -1, OnClose: savepoint.Off}}
	options := &savepoint.Options{Archive: dbtest.NewShelf(), Mirrors: []mirror.Mirror{mirror.Memory(1 << 20)}, NoVerify: true}
	in := func(path string) (*savepoint.DB, *savepoint.Store[shoe]) {
		db, err := savepoint.Open(path, options)
		require.NoError(t, err)
		s, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		return db, s
	}
	path := func(name string) string { return filepath.Join(dir, name+".db") }
	db, s := in(path("first"))
	decks := []shoe{{}} // by seq
	for range 20 {
		_, err := s.Append(ctx, "a", shuffled{Dice: 3})
		require.NoError(t, err)
		st, err := s.Load(ctx, "a")
		require.NoError(t, err)
		decks = append(decks, st.Value)
	}
	same := func(where string, s *savepoint.Store[shoe], from uint64) {
		t.Helper()
		for seq := from; seq <= 20; seq++ {
			st, err := s.At(ctx, "a", savepoint.AtSeq(seq))
			require.NoError(t, err, "%s, after deal %d", where, seq)
			require.Equal(t, decks[seq], st.Value, "%s, after deal %d", where, seq)
		}
	}
	sameIn := func(name string, from uint64) {
		t.Helper()
		db, s := in(path(name))
		same(name, s, from)
		require.NoError(t, db.Close())
	}
	_, err := db.BackupFile(ctx, path("backup"))
	require.NoError(t, err)
	require.NoError(t, db.Close())
	sameIn("first", 1)
	sameIn("backup", 1)

	_, err = salvage.File(ctx, path("first"), path("salvaged"), nil)
	require.NoError(t, err)
	sameIn("salvaged", 1)
	var lines, errs bytes.Buffer
	require.Zero(t, cli.Run(ctx, []string{"export", path("first")}, nil, &lines, &errs, cli.Kind(kind)), errs.String())
	require.Zero(t, cli.Run(ctx, []string{"import", path("imported")}, &lines, &errs, &errs, cli.Kind(kind)), errs.String())
	sameIn("imported", 1)
	dbfile.CorruptValues(t, path("backup"), "events", "a", 5)
	dbfile.CorruptValues(t, path("backup"), "snapshots", "a", 8, 16)
	sameIn("backup", 16) // from the mirror

	db, s = in(path("first"))
	require.NoError(t, s.Redact(ctx, "a", []uint64{3, 11}, func(r *savepoint.Record[shoe]) error { r.Because = ""; return nil }))
	same("redacted", s, 1)
	_, err = s.Compact(ctx, "a", savepoint.AtSeq(10))
	require.NoError(t, err)
	same("compacted", s, 10)
	_, err = s.Unarchive(ctx, "a")
	require.NoError(t, err)
	same("from the archive", s, 1)
	_, err = s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(5)})
	require.NoError(t, err)
	st, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, decks[5], st.Value)
	_, err = s.Append(ctx, "a", shuffled{Dice: 3})
	require.NoError(t, err)
	st, err = s.Load(ctx, "a")
	require.NoError(t, err)
	assert.NotEqual(t, decks[6], st.Value, "after an undo come other cards")
	require.NoError(t, db.Close())
}

var lateDraws atomic.Bool

// late is an event whose Apply draws random numbers only in a later release.
type late struct{}

func (late) Apply(s *shoe, m savepoint.Meta) error {
	s.Cards = []int{1}
	if lateDraws.Load() {
		s.Cards = m.Rand().Perm(3)
	}
	return nil
}

// TestMeta_Rand_Late changes an Apply so that it draws random numbers where it did not before. The
// application gets an error instead of a different game.
func TestMeta_Rand_Late(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	kind := savepoint.Kind[shoe]{Name: "shoe", Events: savepoint.Events[shoe]{"late": late{}}, Unrecorded: true, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	_, err = s.Append(ctx, "a", late{})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	lateDraws.Store(true)
	defer lateDraws.Store(false)
	s, err = savepoint.Register(dbtest.Open(t, path, nil), kind)
	require.NoError(t, err)
	_, err = s.Load(ctx, "a")
	var program *savepoint.ProgramError
	require.ErrorAs(t, err, &program)
	assert.Equal(t, []any{"event", uint64(1)}, []any{program.Part, program.Seq})
	assert.ErrorContains(t, err, "calls Meta.Rand, but did not when the event was appended")
	t.Log(err)
}
