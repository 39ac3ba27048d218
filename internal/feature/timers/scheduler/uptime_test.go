package scheduler

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var discard = slog.New(slog.DiscardHandler)

// openUptime returns the Uptime of a process that opens e, and so begins a new era.
func openUptime(t *testing.T, e *memory.Engine, earlier ...engine.Era) *Uptime {
	h, err := e.History(t.Context())
	require.NoError(t, err)
	h.Eras = append(earlier, engine.Era{ID: uint64(len(earlier) + 1), After: h.Last})
	return NewUptime(UptimeEnv{
		Records: e, Opened: h, Notes: notes.Store{Engine: e, Log: discard}, Tasks: task.NewGroup(discard),
		Now: time.Now, Writable: func() error { return nil },
	})
}

// serving makes u a server, and waits until it has stored its note.
func serving(t *testing.T, u *Uptime) *Uptime {
	require.NoError(t, u.begin(t.Context()))
	synctest.Wait()
	return u
}

func total(u *Uptime) time.Duration { return u.Downtime(time.Unix(0, 0)) }

// creation returns a step that stores the first record of a machine, with the current time.
func creation(key string) []engine.Step {
	env := record.Envelope{Time: time.Now().UnixMicro(), Name: "moved"}
	return []engine.Step{{Writes: []engine.Write{{Machine: key, Seq: 1, Events: []engine.Event{{Bytes: env.Append(nil)}}}}}}
}

func create(t *testing.T, e *memory.Engine, key string) {
	results := make([]engine.Result, 1)
	require.NoError(t, e.Commit(t.Context(), creation(key), results))
	require.NoError(t, results[0].Err)
}

func TestUptime_OutageLastsFromTheLastTimersToTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := memory.New()
		first := serving(t, openUptime(t, e))
		assert.Zero(t, total(first))
		time.Sleep(time.Hour)
		first.end()
		time.Sleep(time.Minute)
		first.NoteShutdown(t.Context())

		time.Sleep(time.Minute)
		tool := openUptime(t, e)
		require.NoError(t, tool.Load(t.Context()))
		assert.Equal(t, 2*time.Minute, total(tool))
		tool.NoteShutdown(t.Context())

		second := openUptime(t, e)
		require.NoError(t, second.Load(t.Context()))
		time.Sleep(time.Minute)
		serving(t, second)
		time.Sleep(time.Hour)
		assert.NotZero(t, second.Credit(0, math.MaxInt64), "the first server has called Downtime")
		assert.Equal(t, 3*time.Minute, total(serving(t, second)))
		assert.Equal(t, (3 * time.Minute).Microseconds(), second.Credit(0, math.MaxInt64))

		reader, shared := openUptime(t, e), openUptime(t, e)
		reader.env.ReadOnly, shared.env.Shared = true, true
		require.NoError(t, reader.Load(t.Context()))
		assert.Equal(t, 3*time.Minute, total(reader))
		assert.Zero(t, total(serving(t, shared)))
	})
}

func TestUptime_AfterACrashCountsFromTheServersLastRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := memory.New()
		crashed := serving(t, openUptime(t, e))
		time.Sleep(time.Hour)
		create(t, e, "move")
		time.Sleep(time.Minute)
		tool := openUptime(t, e, crashed.env.Opened.Eras...)
		create(t, e, "repair")
		time.Sleep(time.Minute)
		assert.Equal(t, 2*time.Minute, total(serving(t, openUptime(t, e, tool.env.Opened.Eras...))))

		require.NoError(t, e.SetNote(t.Context(), "downtime", []byte("\xc1")))
		assert.Equal(t, time.Minute, total(serving(t, openUptime(t, e))), "without the note, any record counts")
	})
}

func TestUptime_Watch(t *testing.T) {
	type commit struct {
		takes        time.Duration
		err, stepErr error
		deletes      bool
	}
	for name, c := range map[string]struct {
		commits []commit // a minute apart
		want    time.Duration
	}{
		"fast":                   {[]commit{{takes: slowCommit / 2}}, 0},
		"slow":                   {[]commit{{takes: slowCommit + time.Second, deletes: true}}, time.Second},
		"conflict":               {[]commit{{stepErr: &engine.Conflict{}}}, 0},
		"still unreachable":      {[]commit{{err: engine.ErrUnavailable}}, time.Minute},
		"full until a move fits": {[]commit{{stepErr: engine.ErrDiskFull}, {deletes: true}, {}}, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := memory.New()
				u := serving(t, openUptime(t, e))
				for _, c := range c.commits {
					steps := creation("g")
					steps[0].Writes[0].Deleted = c.deletes
					assert.Equal(t, c.err, u.Watch(func(_ []engine.Step, results []engine.Result) error {
						time.Sleep(c.takes)
						results[0].Err = c.stepErr
						return c.err
					})(steps, make([]engine.Result, 1)))
					time.Sleep(time.Minute)
				}
				assert.Equal(t, c.want, total(u))
				if !u.outages.Blocked() {
					reader := openUptime(t, e)
					reader.env.ReadOnly = true
					require.NoError(t, reader.Load(t.Context()))
					assert.Equal(t, c.want, total(reader), "an outage is stored when it ends")
				}
			})
		})
	}
}

// troubled is a store whose reads fail with err, and whose writes wait until hung is closed.
type troubled struct {
	notes.Engine
	err  error
	hung chan struct{}
}

func (s troubled) Note(ctx context.Context, name string) ([]byte, error) {
	b, err := s.Engine.Note(ctx, name)
	return b, cmp.Or(s.err, err)
}

func (s troubled) SetNote(context.Context, string, []byte) error {
	<-s.hung
	return nil
}

func TestUptime_Load_FailsOnlyInAnOutage(t *testing.T) {
	e := memory.New()
	u := openUptime(t, e)
	u.env.Notes.Engine = troubled{Engine: e, err: engine.ErrUnavailable}
	assert.ErrorIs(t, u.Load(t.Context()), engine.ErrUnavailable)
	u.env.Notes.Engine = troubled{Engine: e, err: engine.ErrNewer}
	assert.NoError(t, u.Load(t.Context()))
}

func TestUptime_NoteShutdown_GivesUpOnAHungStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := memory.New()
		hung := make(chan struct{})
		began := time.Now()
		defer close(hung)
		u := serving(t, openUptime(t, e))
		u.env.Notes.Engine = troubled{Engine: e, hung: hung}
		u.NoteShutdown(t.Context())
		assert.Equal(t, shutdownWait, time.Since(began))
	})
}

// After a rollback, a release that knows only these fields must be able to read the note.
func TestUptime_NoteKeepsItsFields(t *testing.T) {
	var earlier struct {
		Outages []struct{ From, To int64 }
		Up      int64
		Era     uint64
	}
	stored, err := codec.Marshal(&serverNote{Outages: Outages{{1, 2, Crashed}}, Up: 3, Era: 4, running: true})
	require.NoError(t, err)
	require.NoError(t, codec.Unmarshal(stored, &earlier))
	assert.Len(t, earlier.Outages, 1)
}
