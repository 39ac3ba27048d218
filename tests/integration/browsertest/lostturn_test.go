package browsertest

import (
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

type auction struct {
	Bids, Missed int
}

type (
	raised    struct{}
	forfeited struct{}
)

func (raised) Apply(a *auction, _ savepoint.Meta) error    { a.Bids++; return nil }
func (forfeited) Apply(a *auction, _ savepoint.Meta) error { a.Missed++; return nil }

// TestPage_LostTurn follows a game in which the server crashes during a turn of 8 seconds, and is
// down for 12.
func TestPage_LostTurn(t *testing.T) {
	b, path := newTab(t), newPath(t)
	var seconds atomic.Int64
	now := func() time.Time { return time.Date(2026, 3, 1, 12, 0, int(seconds.Load()), 0, time.UTC) }
	open := func() (*savepoint.DB, *savepoint.Store[auction]) {
		db, err := savepoint.Open(path, &savepoint.Options{Now: now, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, db.Close()) })
		s, err := savepoint.Register(db, savepoint.Kind[auction]{Name: "auction", Events: savepoint.Events[auction]{"raised": raised{}, "forfeited": forfeited{}}, Unrecorded: true,
			Timer: func(a *savepoint.State[auction]) (time.Time, savepoint.Event[auction]) {
				return a.Updated.Add(8*time.Second + db.Downtime(a.Updated)), forfeited{}
			}})
		require.NoError(t, err)
		return db, s
	}
	db, s := open()
	for _, player := range []string{"Ann", "Bob", "Ann", "Bob", "Ann"} {
		seconds.Add(2)
		_, err := s.Append(t.Context(), "a", raised{}, savepoint.By(player))
		require.NoError(t, err)
	}
	var crashed []byte
	require.NoError(t, db.Pause(t.Context(), func() (err error) { crashed, err = os.ReadFile(path); return err }))
	path = newPath(t)
	require.NoError(t, os.WriteFile(path, crashed, 0o600))

	seconds.Add(12)
	db, s = open()
	go func() { _ = s.RunTimers(t.Context()) }()
	b.repeat("the timers run", func() bool { return db.Stats().Timers["auction"].Running })
	b.open(serve(t, inspect.Handler(db, inspect.Options{})) + "machine?kind=auction&id=a")
	b.sees(".event h2", "raised")
	seconds.Add(8)
	b.sees(".deadline", "Deadline 12:00:30.000, 20 s after the previous move. It was extended by 12 s for outages.")
	b.sees(".outage", "Outage of up to 12 s before this move. The server crashed")
	b.reads(".outage small", "12:00:10.000 to 12:00:22.000")
	b.reads(".row.interrupted .actor", "timer")
	b.reads(".legend > span", "timer", "outage")
	b.review("page-lost-turn")
	b.click(".row", "Bob")
	b.reads(".deadline, .outage")
}
