package write_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_AppendLoadView appends a few events and reads the state by Load and View, with its
// head.
func TestStore_AppendLoadView(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		h := table.Begin(t, s, "g-1", 3)
		assert.EqualValues(t, 4, h.Seq)
		assert.Equal(t, "turn", h.Phase)
		assert.NotZero(t, h.Pos)
		assert.Equal(t, "g-1", h.ID)
		assert.Equal(t, savepoint.V(1, 0, 0), h.Version)
		assert.False(t, h.Created.IsZero())
		assert.False(t, h.Updated.Before(h.Created))
		st := dbtest.Load(t, s, "g-1")
		assert.Equal(t, h, st.Head)
		assert.Equal(t, []string{"7H", "7S", "8H"}, st.Value.Played)
		assert.Equal(t, map[int][]string{0: {"9H", "TH", "JH"}, 1: {"8S", "9S", "TS", "JS"}}, st.Value.Hands)

		require.NoError(t, s.View(ctx, "g-1", func(v *savepoint.State[table.State]) error {
			assert.Equal(t, st, *v)
			return nil
		}))
		why := errors.New("why")
		require.ErrorIs(t, s.View(ctx, "g-1", func(*savepoint.State[table.State]) error { return why }), why)

		_, err := s.Load(ctx, "g-2")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		require.NotErrorIs(t, err, savepoint.ErrDeleted)
	})
}

// TestStore_Append_RefusesAndGoesOn has events rejected by Check, Apply, Validate, Legal, IfSeq and
// the size limit. Nothing changes, and the machine accepts the next event.
func TestStore_Append_RefusesAndGoesOn(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		h := table.Begin(t, s, "g-1", 2)
		before := dbtest.Load(t, s, "g-1")

		_, err := s.Append(ctx, "g-1", table.Played{Seat: 1, Card: "8S"})
		require.ErrorIs(t, err, table.ErrNotYourTurn, "Check")
		_, err = s.Append(ctx, "g-1", &table.Noted{Text: "x", Fail: true})
		require.ErrorContains(t, err, "noted fails", "Apply")
		var p *savepoint.PanicError
		_, err = s.Append(ctx, "g-1", &table.Noted{Text: "x", Panic: true})
		require.ErrorAs(t, err, &p)
		assert.Equal(t, "Apply", p.In)
		_, err = s.Append(ctx, "g-1", &table.Noted{Text: "invalid"})
		require.ErrorContains(t, err, "not valid", "Validate")
		_, err = s.Append(ctx, "g-1", table.Moved{To: "waiting"})
		require.ErrorIs(t, err, savepoint.ErrIllegal)
		_, err = s.Append(ctx, "g-1", nil)
		require.ErrorIs(t, err, savepoint.ErrBadEvent)
		_, err = s.Append(ctx, "g-1", (*table.Noted)(nil))
		require.ErrorIs(t, err, savepoint.ErrBadEvent)
		var c *savepoint.ConflictError
		_, err = s.Append(ctx, "g-1", table.Plays[2], savepoint.IfSeq(7))
		require.ErrorAs(t, err, &c)
		require.ErrorIs(t, err, savepoint.ErrConflict)
		assert.EqualValues(t, 7, c.Want)
		assert.EqualValues(t, 3, c.Have)
		_, err = s.Append(ctx, "g-1", &table.Noted{Text: string(make([]byte, 1<<20))})
		require.ErrorIs(t, err, savepoint.ErrTooLarge)

		assert.Equal(t, before, dbtest.Load(t, s, "g-1"), "a refused event changes nothing")
		h2, err := s.Append(ctx, "g-1", table.Plays[2], savepoint.IfSeq(h.Seq))
		require.NoError(t, err)
		assert.Equal(t, h.Seq+1, h2.Seq)
	})
}

// TestWrite_MustExist passes MustExist to each write, for an unknown ID, a deleted machine and an
// existing one. Only the last is written, and no machine is created. Without the option, the same
// ID creates one.
func TestWrite_MustExist(t *testing.T) {
	type write func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error
	append1 := func(m *savepoint.Machine[table.State]) error { return m.Append(&table.Noted{Text: "x"}) }
	writes := map[string]write{
		"Append": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			_, err := s.Append(ctx, id, &table.Noted{Text: "x"}, o...)
			return err
		},
		"Go": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			return s.Go(ctx, id, &table.Noted{Text: "x"}, o...).Err()
		},
		"Save": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			_, err := s.Save(ctx, id, table.State{Phase: "waiting"}, o...)
			return err
		},
		"Update": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			_, err := s.Update(ctx, id, append1, o...)
			return err
		},
		"GoUpdate": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			return s.GoUpdate(ctx, id, append1, o...).Err()
		},
		"In": func(ctx context.Context, s *savepoint.Store[table.State], id string, o ...savepoint.WriteOption) error {
			return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				m, err := s.In(tx, id, o...)
				if err != nil {
					return err
				}
				return append1(m)
			})
		},
	}
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		for name, write := range writes {
			require.ErrorIs(t, write(ctx, s, name, savepoint.MustExist()), savepoint.ErrNotFound, name)
			_, err := s.Load(ctx, name)
			require.ErrorIs(t, err, savepoint.ErrNotFound, name)
			require.NoError(t, write(ctx, s, name), name)
			require.NoError(t, write(ctx, s, name, savepoint.MustExist()), name)
			_, err = s.Delete(ctx, name)
			require.NoError(t, err)
			require.ErrorIs(t, write(ctx, s, name, savepoint.MustExist()), savepoint.ErrDeleted, name)
			assert.Equal(t, 3, dbtest.CountRecords(t, s, name), name)
		}
	})
}

// TestStore_GoAcksInOrder checks that a machine's acks resolve in the order of its records.
func TestStore_GoAcksInOrder(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		var acks []*savepoint.Ack
		acks = append(acks, s.Go(ctx, "g-1", table.Deal()))
		for range 200 {
			acks = append(acks, s.Go(ctx, "g-1", &table.Noted{Text: "x"}))
		}
		<-acks[200].Done()
		for i, a := range acks {
			select {
			case <-a.Done():
			default:
				t.Fatalf("ack %d resolved after ack 200", i)
			}
			h, err := a.Wait(ctx)
			require.NoError(t, err)
			assert.EqualValues(t, i+1, h.Seq)
		}
	})
}

// TestStore_Concurrent appends from many goroutines. Every acknowledged event must be stored once,
// the seqs must have no gaps, and the states must match the events.
func TestStore_Concurrent(t *testing.T) {
	t.Parallel()
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		const writers, each = 8, 60
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					id := []string{"a", "b", "c"}[(w+i)%3]
					_, err := s.Append(ctx, id, &table.Noted{Text: "x"})
					assert.NoError(t, err)
					assert.NoError(t, s.View(ctx, id, func(*savepoint.State[table.State]) error { return nil }))
				}
			})
		}
		wg.Wait()
		var sum uint64
		for _, id := range []string{"a", "b", "c"} {
			seq := uint64(0)
			for rec, err := range s.Events(ctx, id, savepoint.EventRange{}) {
				require.NoError(t, err)
				seq++
				require.Equal(t, seq, rec.Seq)
			}
			assert.Equal(t, seq, dbtest.Load(t, s, id).Seq)
			sum += seq
			rep, err := s.Verify(ctx, id)
			require.NoError(t, err)
			assert.True(t, rep.OK(), "%v", rep.Divergences)
		}
		assert.EqualValues(t, writers*each, sum)
	})
}

// TestStore_View_Free checks that View does not allocate for a cached machine.
func TestStore_View_Free(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	table.Begin(t, s, "g-1", 2)
	read := func(*savepoint.State[table.State]) error { return nil }
	ctx := context.Background()
	require.NoError(t, s.View(ctx, "g-1", read))
	assert.Zero(t, testing.AllocsPerRun(1000, func() { _ = s.View(ctx, "g-1", read) }))
}

// An Update reuses the buffer in which it encodes, as an Append does.
func TestStore_Update_ReusesBuffer(t *testing.T) {
	if long.Race() {
		t.Skip("the race detector makes a sync.Pool drop items")
	}
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, tally.Plain())
	const size, writes = 24 << 10, 50
	event := tally.Added{Slot: strings.Repeat("x", size)}
	bytesPerWrite := func(write func() (savepoint.Head, error)) int64 {
		var before, after runtime.MemStats
		for range 2 { // The first writes are audited.
			runtime.ReadMemStats(&before)
			for range writes {
				dbtest.Must(t)(write())
			}
			runtime.ReadMemStats(&after)
		}
		return int64(after.TotalAlloc-before.TotalAlloc) / writes
	}
	appended := bytesPerWrite(func() (savepoint.Head, error) { return s.Append(t.Context(), "a", event) })
	updated := bytesPerWrite(func() (savepoint.Head, error) {
		return s.Update(t.Context(), "b", func(m *savepoint.Machine[tally.State]) error { return m.Append(event) })
	})
	assert.Less(t, updated, appended+size/2)
}

// TestStore_View_NotDurable views a state whose write then fails. View must return the error,
// whatever the engine's reason.
func TestStore_View_NotDurable(t *testing.T) {
	for _, why := range []error{faulty.ErrDisk, savepoint.ErrClosed, savepoint.ErrDiskFull} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
			defer db.Close()
			gate := make(chan struct{})
			f.Inject(faulty.Gate(gate), faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, why)))
			a := s.Go(ctx, "g", tally.Added{N: 1})
			viewed := make(chan error, 1)
			go func() { viewed <- s.View(ctx, "g", func(*savepoint.State[tally.State]) error { return nil }) }()
			synctest.Wait()
			close(gate)
			require.ErrorIs(t, a.Err(), why)
			require.ErrorIs(t, <-viewed, why)
		})
	}
}

// TestStore_Reads_WhileOthersWrite checks that readers succeed even if the machine is written to
// between any two of their loads.
func TestStore_Reads_WhileOthersWrite(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.SnapshotOnly(-1))
		defer db.Close()
		write := func() {
			for range 4 { // more states than are kept
				_, err := s.Append(ctx, "g", tally.Added{N: 1})
				require.NoError(t, err)
			}
		}
		write()
		busy := false
		f.Inject(faulty.AfterLoad(func(string, engine.LoadRange) {
			if !busy {
				busy = true
				write()
				busy = false
			}
		}))
		_, err := s.At(ctx, "g", savepoint.Latest())
		require.NoError(t, err)
		rep, err := s.Verify(ctx, "g")
		require.NoError(t, err)
		assert.True(t, rep.OK())
		_, err = s.Fork(ctx, "g", savepoint.Latest(), "h")
		require.NoError(t, err)
	})
}

// kept is an event with a map, which Apply puts into the state.
type kept struct{ Hand map[string]any }

func (e kept) Apply(k *keeper, _ savepoint.Meta) error { k.Hand = e.Hand; return nil }

// keeper is a state with a map.
type keeper struct {
	Phase string
	Hand  map[string]any
}

// TestStore_CallersAreIsolated modifies events, states and records after passing them in and after
// receiving them. Nothing that is stored may change.
func TestStore_CallersAreIsolated(t *testing.T) {
	db := dbtest.Open(t, dbtest.Engines["file"](t), nil)
	s, err := savepoint.Register(db, savepoint.Kind[keeper]{Name: "keeper", Events: savepoint.Events[keeper]{"kept": kept{}}, Unrecorded: true})
	require.NoError(t, err)
	ctx := t.Context()
	hand := map[string]any{"ann": 7}
	_, err = s.Append(ctx, "g", kept{hand})
	require.NoError(t, err)
	hand["ann"] = "changed"
	st, err := s.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, map[string]any{"ann": int64(7)}, st.Value.Hand, "an int in an any is int64 immediately, not only after a restart")
	st.Value.Hand["ann"] = "changed"
	again, err := s.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, int64(7), again.Value.Hand["ann"])
	for rec, err := range s.Events(ctx, "g", savepoint.EventRange{}) {
		require.NoError(t, err)
		rec.Event.(kept).Hand["ann"] = "changed"
	}
	whole := keeper{Hand: map[string]any{"bob": []any{1}}}
	_, err = s.Save(ctx, "g", whole)
	require.NoError(t, err)
	whole.Hand["bob"].([]any)[0] = "changed"
	rep, err := s.Verify(ctx, "g")
	require.NoError(t, err)
	assert.True(t, rep.OK(), "%v", rep.Divergences)
	again, err = s.Load(ctx, "g")
	require.NoError(t, err)
	assert.Equal(t, map[string]any{"bob": []any{int64(1)}}, again.Value.Hand)
}

// TestStore_List_PagesInOrder lists more than a page of machines in ID order, by prefix, start and
// limit. Machines of a kind whose name has the same prefix must not appear.
func TestStore_List_PagesInOrder(t *testing.T) {
	t.Parallel()
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		s := table.Register(t, db)
		other, err := savepoint.Register(db, document.Kind("tabl"))
		require.NoError(t, err)
		_, err = other.Save(t.Context(), "e-0001", savepoint.Doc{})
		require.NoError(t, err)
		var want []string
		var acks []*savepoint.Ack
		for i := range 600 {
			want = append(want, fmt.Sprintf("g-%04d", i))
			acks = append(acks, s.Go(t.Context(), want[i], table.Deal()))
		}
		for _, a := range acks {
			require.NoError(t, a.Err())
		}
		list := func(o savepoint.ListOptions) (ids []string) {
			for h, err := range s.List(t.Context(), o) {
				require.NoError(t, err)
				assert.EqualValues(t, 1, h.Seq)
				assert.Equal(t, "turn", h.Phase)
				ids = append(ids, h.ID)
			}
			return ids
		}
		assert.Equal(t, want, list(savepoint.ListOptions{}))
		assert.Equal(t, want[:300], list(savepoint.ListOptions{Limit: 300}))
		assert.Equal(t, want[300:], list(savepoint.ListOptions{After: want[299]}))
		assert.Equal(t, want[110:120], list(savepoint.ListOptions{Prefix: "g-011"}))
		_, err = s.Delete(t.Context(), want[0])
		require.NoError(t, err)
		assert.Equal(t, want[1:], list(savepoint.ListOptions{}))
	})
}

// TestStore_BadIDs passes bad ids to every method: each returns ErrBadID with the reason, and
// nothing is queued.
func TestStore_BadIDs(t *testing.T) {
	bad := map[string]string{
		"":                         "empty",
		strings.Repeat("x", 256):   "256 bytes, more than 255",
		strings.Repeat("é", 128):   "256 bytes, more than 255",
		"a\xff":                    "not valid UTF-8",
		"a\x00":                    "control character U+0000 at byte 1",
		"\n":                       "control character U+000A at byte 0",
		"tab\t":                    "control character U+0009 at byte 3",
		"del\x7f":                  "control character U+007F at byte 3",
		"c1\u0085":                 "control character U+0085 at byte 2",
		strings.Repeat("x", 1<<16): "65536 bytes",
	}
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "good", 1)
		groups := db.Stats().Groups
		for id, why := range bad {
			_, err := s.Append(ctx, id, table.Deal())
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			assert.Less(t, len(err.Error()), 1000, "a long id is not repeated in full")
			_, err = s.Load(ctx, id)
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			_, err = s.At(ctx, id, savepoint.AtSeq(0))
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			for _, err := range s.Events(ctx, id, savepoint.EventRange{}) {
				dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			}
			dbtest.AssertError(t, s.Go(ctx, id, table.Deal()).Err(), savepoint.ErrBadID, why)
			dbtest.AssertError(t, s.View(ctx, id, func(*savepoint.State[table.State]) error { return nil }), savepoint.ErrBadID, why)
			dbtest.AssertError(t, s.Purge(ctx, id), savepoint.ErrBadID, why)
			dbtest.AssertError(t, s.Warm(ctx, "good", id), savepoint.ErrBadID, why)
			_, err = s.Recover(ctx, id, savepoint.RecoverOptions{})
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			_, err = s.Verify(ctx, id)
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			_, err = s.Fork(ctx, "good", savepoint.Latest(), id)
			dbtest.AssertError(t, err, savepoint.ErrBadID, why)
			dbtest.AssertError(t, db.Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, id); return err }), savepoint.ErrBadID, why)
		}
		assert.Equal(t, groups, db.Stats().Groups, "nothing was queued")
		assert.Zero(t, db.Stats().Queue.Steps)
	})
}

// TestStore_StrangeIDsDoNotMix uses ids that look alike or are prefixes of others, in two kinds: no
// two share anything.
func TestStore_StrangeIDsDoNotMix(t *testing.T) {
	ids := []string{
		"a", "aa", "aaa", "ab", "a/", "a/b", "a b", " a", "a ", "A", "а" /* Cyrillic */, "ａ" /* full width */, "á", "a\u0301",
		".", "..", "../", "../a", "../../etc/passwd", "/", "/a", "a\u200b", "a\u202e", "\U0001F0A1", "%00", "a\\0", "nul",
		"\ufffd", strings.Repeat("a", 254), strings.Repeat("a", 255), strings.Repeat("é", 127) + "a", "0", "00", "_", "\u007e",
	}
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		other := table.Kind()
		other.Name = "tabl" // with an ID that starts with "e", this concatenates to the same bytes as the other kind and ID
		o, err := savepoint.Register(db, other)
		require.NoError(t, err)
		for i, id := range ids {
			for range i%3 + 1 {
				_, err := s.Append(ctx, id, &table.Noted{Text: id})
				require.NoError(t, err, "%q", id)
			}
			if len(id) < 255 {
				_, err := o.Append(ctx, "e"+id, &table.Noted{Text: "other " + id})
				require.NoError(t, err)
			}
		}
		check := func() {
			t.Helper()
			for i, id := range ids {
				st := dbtest.Load(t, s, id)
				assert.Equal(t, id, st.ID)
				assert.Equal(t, id+" by ", st.Value.Note)
				n := 0
				for rec, err := range s.Events(ctx, id, savepoint.EventRange{}) {
					require.NoError(t, err)
					assert.Equal(t, id, rec.Event.(*table.Noted).Text)
					n++
				}
				assert.Equal(t, i%3+1, n, "%q", id)
				assert.Equal(t, []uint64{0}, table.Seqs(table.Infos(t, s, id, savepoint.SnapshotRange{})))
			}
		}
		check()
		var got []string
		for h, err := range s.List(ctx, savepoint.ListOptions{}) {
			require.NoError(t, err)
			got = append(got, h.ID)
		}
		want := slices.Sorted(slices.Values(ids))
		assert.Equal(t, want, got, "each id once, in their order")
		got = nil
		for h, err := range s.List(ctx, savepoint.ListOptions{Prefix: "a", After: "a", Limit: 3}) {
			require.NoError(t, err)
			got = append(got, h.ID)
		}
		assert.Equal(t, []string{"a ", "a b", "a/"}, got)

		require.NoError(t, s.Purge(ctx, "aa"))
		_, err = s.Load(ctx, "aa")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		_, err = s.Append(ctx, "aa", &table.Noted{Text: "aa"})
		require.NoError(t, err)
		_, err = s.Append(ctx, "aa", &table.Noted{Text: "aa"})
		require.NoError(t, err)
		check()
	})
}

// TestStore_TwoToEightSeats plays the tests' card game with each number of players, from waiting to
// scoring and around again, and reopens the file in each phase. The game must resume where it was,
// with the other players' hands untouched.
func TestStore_TwoToEightSeats(t *testing.T) {
	t.Parallel()
	for seats := 2; seats <= 8; seats++ {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			long.Sample(t, seats == 2 || seats == 8)
			path, ctx := dbtest.Engines["file"](t), t.Context()
			var db *savepoint.DB
			var s *savepoint.Store[table.State]
			var want savepoint.State[table.State]
			reopen := func() {
				if db != nil {
					want = dbtest.Load(t, s, "g")
					require.NoError(t, db.Close())
				}
				db = dbtest.Open(t, path, nil)
				s = table.Register(t, db)
				if want.Seq > 0 {
					require.Equal(t, want, dbtest.Load(t, s, "g"))
				}
			}
			reopen()
			for range 2 {
				d := table.Dealt{Hands: map[int][]string{}}
				for i := range seats {
					d.Seats = append(d.Seats, fmt.Sprint("player ", i))
					for card := range 3 {
						d.Hands[i] = append(d.Hands[i], fmt.Sprint(i, "-", card))
					}
				}
				_, err := s.Append(ctx, "g", d)
				require.NoError(t, err)
				for card := range 3 {
					for i := range seats {
						_, err := s.Append(ctx, "g", table.Played{Seat: (i + 1) % seats, Card: "?"})
						require.ErrorIs(t, err, table.ErrNotYourTurn)
						_, err = s.Append(ctx, "g", table.Played{Seat: i, Card: fmt.Sprint(i, "-", card)}, savepoint.By(d.Seats[i]))
						require.NoError(t, err)
					}
					reopen()
					for i := range seats {
						require.Len(t, want.Value.Hands[i], 2-card)
					}
				}
				for _, phase := range []string{"scoring", "waiting"} {
					_, err = s.Append(ctx, "g", table.Moved{To: phase})
					require.NoError(t, err)
					reopen()
				}
			}
			assert.EqualValues(t, 2*(1+3*seats+2), want.Seq)
			dbtest.Verified(t, s, "g")
		})
	}
}
