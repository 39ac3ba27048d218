package bench_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// A profile is a game that never finishes. Its state has about 4 KB at any age.
type profile struct {
	Gold  int64
	Items []item
	Mail  string
	Rest  time.Time // when its timer is due
}

type item struct {
	Name  string
	Level int
}

type (
	fought struct{ Item int }
	mailed struct{ Text string }
	rested struct{}
)

func (e fought) Apply(p *profile, _ savepoint.Meta) error {
	p.Gold += 7
	p.Items[e.Item%len(p.Items)].Level++
	return nil
}

func (e mailed) Apply(p *profile, _ savepoint.Meta) error { p.Mail = e.Text; return nil }

func (rested) Apply(p *profile, _ savepoint.Meta) error { p.Rest = time.Time{}; return nil }

// profileKind returns the kind with a major version, which is 1 or 2.
func profileKind(major uint16) savepoint.Kind[profile] {
	k := savepoint.Kind[profile]{
		Name:     "profile",
		Version:  savepoint.V(major, 0, 0),
		Recorded: true,
		Events:   savepoint.Events[profile]{"fought": fought{}, "mailed": mailed{}, "rested": rested{}},
		Timer: func(p *savepoint.State[profile]) (time.Time, savepoint.Event[profile]) {
			return p.Value.Rest, rested{}
		},
		New: func() profile {
			p := profile{Rest: born}
			for i := range 100 {
				p.Items = append(p.Items, item{Name: fmt.Sprintf("blade of the %03d-year war", i)})
			}
			return p
		},
	}
	if major == 2 {
		addGold := func(n int64) func(savepoint.Doc) (savepoint.Doc, error) {
			return func(d savepoint.Doc) (savepoint.Doc, error) {
				d["Gold"] = d["Gold"].(int64) + n
				return d, nil
			}
		}
		k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: addGold(1), Down: addGold(-1)}}
	}
	return k
}

const (
	day       = 200 // moves
	extra     = 50  // moves on top of a profile's age, so that it does not end at a snapshot
	letterSeq = 120 // the record of a letter, which is deleted 10 moves later
)

var born = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// timeOfMove returns the time at which each profile stored its record seq.
func timeOfMove(seq uint64) time.Time { return born.Add(time.Duration(seq) * (24 * time.Hour / day)) }

// A world is a file with a few profiles of the same age, and a server that may be running on it.
type world struct {
	*savepoint.Store[profile] // nil unless the server is running

	b     *testing.B
	dir   string
	ids   []string
	moves uint64
	clock atomic.Uint64 // the time, as an argument of timeOfMove
}

// newWorld plays profiles, and leaves the file closed and verified. The first day is played by
// version 1, and the rest by the given major version.
func newWorld(b *testing.B, profiles int, age uint64, major uint16) *world {
	w := &world{b: b, dir: b.TempDir(), ids: gameIDs(profiles)}
	w.start(1)
	w.play(day)
	w.stop()
	w.start(major)
	w.play(age + extra - day)
	require.NoError(b, bridge.Of(w.DB()).VerifyNext(b.Context()))
	w.stop()
	return w
}

// withCopy calls fn with a copy of w, whose server is not running.
func (w *world) withCopy(b *testing.B, fn func(*world)) {
	c := &world{b: b, dir: b.TempDir(), ids: w.ids, moves: w.moves}
	c.clock.Store(w.moves)
	copyFile(b, w.path(), c.path())
	defer func() {
		c.stop()
		require.NoError(b, os.RemoveAll(c.dir))
	}()
	fn(c)
}

func (w *world) path() string { return filepath.Join(w.dir, "world.db") }

// start starts a major version without background work.
func (w *world) start(major uint16) { w.startWith(major, savepoint.Options{}) }

func (w *world) startWith(major uint16, o savepoint.Options) {
	o.Logger = slog.New(slog.DiscardHandler)
	o.Now = func() time.Time { return timeOfMove(w.clock.Load()) }
	o.Archive = archive.Dir(filepath.Join(w.dir, "archive"))
	o.NoVerify = true
	o.RetainEvery = -1
	o.ScrubEvery = -1
	db, err := savepoint.Open(w.path(), &o)
	require.NoError(w.b, err)
	w.Store, err = savepoint.Register(db, profileKind(major))
	require.NoError(w.b, err)
}

func (w *world) stop() {
	if w.Store != nil {
		require.NoError(w.b, w.DB().Close())
		w.Store = nil
	}
}

// play adds moves to each profile.
func (w *world) play(moves uint64) {
	var acks []*savepoint.Ack
	for range moves {
		w.moves++
		w.clock.Store(w.moves)
		for _, id := range w.ids {
			acks = append(acks, w.Go(w.b.Context(), id, moveAt(w.moves)))
		}
	}
	for _, ack := range acks {
		require.NoError(w.b, ack.Err())
	}
}

func moveAt(seq uint64) savepoint.Event[profile] {
	switch seq {
	case letterSeq:
		return mailed{"Meet me at the old mill."}
	case letterSeq + 10:
		return mailed{}
	}
	return fought{int(seq)}
}

// each calls fn for each profile.
func (w *world) each(fn func(id string) error) {
	for _, id := range w.ids {
		require.NoError(w.b, fn(id))
	}
}
