package projection

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

const retainUnread = time.Hour

// newRegistry returns a Registry on e, and enrolls the projections in positions. The caller may
// change their positions later.
func newRegistry(t *testing.T, e notes.Engine, positions map[string]uint64) *Registry {
	log := slog.New(slog.DiscardHandler)
	r := New(Env{
		Notes: notes.Store{Engine: e, Log: log}, Tasks: task.NewGroup(log), Shared: true, RetainUnread: retainUnread,
		Position: func(_ context.Context, name string) (uint64, error) { return positions[name], nil },
	})
	for name := range positions {
		require.NoError(t, r.Enroll(t.Context(), name))
	}
	return r
}

func TestRegistry_Enroll_StoresEachNameOnce(t *testing.T) {
	e := memory.New()
	require.NoError(t, newRegistry(t, e, map[string]uint64{"\xff": 0}).Enroll(t.Context(), "\xff"))
	b, err := e.Note(t.Context(), "projections")
	require.NoError(t, err)
	assert.Equal(t, "\x91\x86\xa4Name\xc4\x01\xff\xa8Timeline\x00\xa4Goal\x00\xa5Since\x00\xa7Expired\xc2\xa2At\x00", string(b))
}

func TestRegistry_CorruptListsBlockNothing(t *testing.T) {
	ctx, e := t.Context(), memory.New()
	for _, name := range []string{"projections", "purges", "timeline"} {
		require.NoError(t, e.SetNote(ctx, name, []byte("\xc1")))
	}
	r := newRegistry(t, e, map[string]uint64{"a": 1})
	purge(t, r, "cards", 5)
	assert.Equal(t, []uint64{5}, purged(t, r, 0, 9))
	assert.Empty(t, announced(t, r, "a", 1))
}

// pass runs a retention pass that wants to remove the records up to position 100. It returns how
// far the projections allow that.
func pass(t *testing.T, r *Registry, now time.Duration) uint64 {
	h, err := r.BeginHold(t.Context(), now)
	require.NoError(t, err)
	if h.ReadUpTo < 100 {
		h.Withheld = 100
	}
	require.NoError(t, r.EndHold(t.Context(), h, now))
	return h.ReadUpTo
}

func TestHold_WaitsForALimitedTime(t *testing.T) {
	const start = 5 * retainUnread
	positions := map[string]uint64{"slow": 10, "fast": 200}
	r := newRegistry(t, memory.New(), positions)
	assert.EqualValues(t, 10, pass(t, r, start))
	positions["slow"] = 11
	assert.EqualValues(t, 11, pass(t, r, start+retainUnread))
	assert.EqualValues(t, 200, pass(t, r, start+retainUnread+1), "progress short of the goal gains no time")
	assert.EqualValues(t, 200, pass(t, r, 2*start))
	positions["slow"] = 12
	assert.EqualValues(t, 12, pass(t, r, 3*start), "a projection counts again once it moves")
}

func TestHold_EndsWhenTheProjectionCatchesUp(t *testing.T) {
	positions := map[string]uint64{"a": 10}
	r := newRegistry(t, memory.New(), positions)
	pass(t, r, 0)
	positions["a"] = 100
	assert.EqualValues(t, 100, pass(t, r, 2*retainUnread))

	r.env.RetainUnread = -1
	assert.EqualValues(t, uint64(engine.All), pass(t, r, 0))
}

func purge(t *testing.T, r *Registry, kind string, pos uint64) {
	require.NoError(t, r.LogPurge(t.Context(), func() (Purge, error) { return Purge{Kind: kind, Pos: pos}, nil }))
}

// purged returns the positions of the purges in a page that has records at the given positions.
func purged(t *testing.T, r *Registry, after, upTo uint64, page ...uint64) (positions []uint64) {
	var records []engine.Record
	for _, pos := range page {
		records = append(records, engine.Record{Pos: pos})
	}
	all, err := r.Purged(t.Context(), records, after, upTo)
	require.NoError(t, err)
	for _, p := range all {
		positions = append(positions, p.Pos)
	}
	return positions
}

func TestPurges_AreKeptUntilRead(t *testing.T) {
	positions := map[string]uint64{"slow": 10, "fast": 50}
	r := newRegistry(t, memory.New(), positions)
	for _, pos := range []uint64{30, 20, 40, 30, 10} {
		purge(t, r, "cards", pos)
	}
	assert.Equal(t, []uint64{20, 30, 40}, purged(t, r, 0, 50))
	assert.Equal(t, []uint64{30}, purged(t, r, 20, 30))
	assert.Equal(t, []uint64{20, 40}, purged(t, r, 0, 50, 30), "a purge that failed has left its record")

	positions["slow"] = 30
	purge(t, r, "cards", 45)
	assert.Equal(t, []uint64{40, 45}, purged(t, r, 0, 50))
}

func TestPurges_MergeWithinAKind(t *testing.T) {
	r := newRegistry(t, memory.New(), map[string]uint64{"a": 0})
	full := []Purge{{Kind: "chess", Pos: 1}, {Kind: "cards", Pos: 2, Earlier: 4}}
	for len(full) < maxPurges {
		full = append(full, Purge{Kind: "cards", Pos: uint64(len(full) + 1)})
	}
	require.NoError(t, purgesNote.Write(t.Context(), r.env.Notes, full))
	purge(t, r, "cards", maxPurges+1)
	all, err := r.Purged(t.Context(), nil, 0, maxPurges+1)
	require.NoError(t, err)
	require.Len(t, all, maxPurges)
	assert.Equal(t, []Purge{{Kind: "chess", Pos: 1}, {Kind: "cards", Pos: 3, Earlier: 5}}, all[:2])
}

// markerAt is a feed whose next entry is at the given position.
type markerAt struct {
	engine.Engine
	pos uint64
}

func (m markerAt) Feed(context.Context, uint64, int, func(engine.Record) error) (uint64, error) {
	return m.pos, nil
}

func TestRegistry_ReportPassed(t *testing.T) {
	r := newRegistry(t, memory.New(), map[string]uint64{"before": 9, "among": 10, "after": 20})
	records := []archive.Record{{Pos: 10}, {Pos: 20}}
	require.NoError(t, r.ReportPassed(t.Context(), markerAt{pos: 10}, Machine{"cards", "g"}, records, new(Restoration)))
	assert.Empty(t, r.Stats(20), "the projection has seen a marker for the first record")
	require.NoError(t, r.ReportPassed(t.Context(), markerAt{pos: 20}, Machine{"cards", "g"}, records, new(Restoration)))
	assert.Len(t, r.Stats(20), 1)
	assert.EqualValues(t, 1, r.Stats(20)["among"].Losses)
}

func announced(t *testing.T, r *Registry, name string, saved uint64) (texts []string) {
	require.NoError(t, r.Announce(t.Context(), name, saved, func(text string) error {
		texts = append(texts, text)
		return nil
	}))
	return texts
}

func TestTimeline_IsAnnouncedUntilAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t, memory.New(), map[string]uint64{"a": 5, "b": 5})
		r.RecordRestore(t.Context())
		refused := errors.New("refused")
		assert.Equal(t, refused, r.Announce(t.Context(), "a", 5, func(string) error { return refused }))
		assert.Len(t, announced(t, r, "a", 5), 1)
		assert.Empty(t, announced(t, r, "a", 5))

		r.RecordRestore(t.Context())
		assert.Len(t, announced(t, r, "a", 5), 1, "a second restore at the same time")
		assert.Len(t, announced(t, r, "b", 5), 1, "only the last restore is kept")
	})
}

func TestTimeline_WhoIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRegistry(t, memory.New(), map[string]uint64{"new": 0, "later": 0, "running": 5})
		r.RecordRestore(t.Context())
		r.RecordImport(t.Context())
		assert.Len(t, announced(t, r, "new", 0), 2)
		time.Sleep(newProjectionWindow + time.Second)
		assert.Empty(t, announced(t, r, "later", 0))
		texts := announced(t, r, "running", 5)
		require.Len(t, texts, 1)
		assert.Contains(t, texts[0], "restored from a backup at 2000-01-01T00:00:00Z")
	})
}

func TestRegistry_CopyTimeline(t *testing.T) {
	from, to := newRegistry(t, memory.New(), nil), newRegistry(t, memory.New(), nil)
	to.RecordRestore(t.Context())
	require.NoError(t, to.CopyTimeline(t.Context(), from))
	assert.Empty(t, announced(t, to, "a", 5))
	from.RecordRestore(t.Context())
	require.NoError(t, to.CopyTimeline(t.Context(), from))
	assert.Len(t, announced(t, to, "a", 5), 1)
}
