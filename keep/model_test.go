//go:build slow

package keep_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// rows is the table in the package's comment: the errors of Save, Revert and Delete, and whether
// Send stores the game and runs its callback.
var rows = map[string]struct {
	save, revert, delete error
	sendStores, sends    bool
}{
	"current":  {nil, nil, nil, true, true},
	"changed":  {keep.ErrStale, keep.ErrStale, keep.ErrStale, false, true},
	"replaced": {savepoint.ErrConflict, savepoint.ErrConflict, nil, false, true},
	"removed":  {nil, nil, nil, false, true},
	"deleted":  {savepoint.ErrDeleted, savepoint.ErrDeleted, nil, false, true},
	"outdated": {savepoint.ErrClosed, savepoint.ErrClosed, nil, false, false},
	"new":      {nil, nil, nil, true, true},
	"in play":  {savepoint.ErrConflict, nil, nil, false, false},
}

// A modelState is the stored game, as it is or as a struct has seen it.
type modelState struct {
	host    string // "" if there is no game
	game    int    // counts takeovers, purges and calls of Store.Delete
	life    int    // counts calls of Machines().Delete
	opening int
}

type modelStruct struct {
	den
	seen    *modelState // nil for a new struct
	deleted bool
}

type model struct {
	modelState
	loadedIn int
}

func (m *model) row(d *modelStruct) string {
	switch {
	case d.seen == nil && m.host != "":
		return "in play"
	case d.seen == nil:
		return "new"
	case d.seen.opening < m.loadedIn:
		return "outdated"
	case d.deleted, m.host == "" && d.seen.game != m.game:
		return "deleted"
	case m.host == "":
		return "removed"
	case d.seen.game != m.game, d.seen.life != m.life:
		return "replaced"
	case d.seen.host != m.host:
		return "changed"
	}
	return "current"
}

func (m *model) saved(d *modelStruct) {
	opening := m.opening
	if d.seen == nil {
		m.game++
	} else {
		opening = d.seen.opening
	}
	m.host = d.host
	d.seen = &modelState{m.host, m.game, m.life, opening}
}

func (m *model) loaded(d *modelStruct) {
	d.seen, d.deleted, m.loadedIn = new(m.modelState), false, m.opening
}

// TestModel compares random calls on three structs with the table.
func TestModel(t *testing.T) {
	// There is nothing to revert, and TestNewGame_WaitsForTheResult has the Send that retries.
	met := map[string]bool{"Revert new": true, "Send in play": true}
	for seed := range long.Pick[uint64](12, 60) {
		synctest.Test(t, func(t *testing.T) { playModel(t, seed, met) })
	}
	if long.Quick() { // So few seeds do not reach every row.
		return
	}
	for row := range rows {
		for _, op := range []string{"Save", "Go", "Send", "Revert", "Delete"} {
			require.True(t, met[op+" "+row], "no seed calls %s in the row %q", op, row)
		}
	}
}

func playModel(t *testing.T, seed uint64, met map[string]bool) {
	ctx, rng, store := t.Context(), rand.New(rand.NewPCG(seed, 0)), memory.New()
	options := savepoint.Options{
		Strategy: []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly}[seed%3],
		Cache:    savepoint.CacheOptions{Off: seed%2 == 0}, Logger: slog.New(slog.DiscardHandler),
	}
	var m model
	s := &dens{t: t}
	start := func() {
		options.Engine = store.Share()
		s.Store = register(t, open(t, "dens", &options), keep.Kind[den]{Name: "den"})
		m.opening++
	}
	start()
	structs, calls := []*modelStruct{{}, {}, {}}, fmt.Sprint("seed ", seed)
	ops := []string{"Save", "Go", "Send", "Revert", "Delete", "Reload", "Reload", "new", "repair", "redact", "remove", "purge", "maintain", "reopen"}
	for step := range 100 {
		time.Sleep(time.Second)
		i, op, text := rng.IntN(len(structs)), ops[rng.IntN(len(ops))], fmt.Sprint("step ", step)
		d := structs[i]
		row := m.row(d)
		calls += fmt.Sprintf(", %s %d (%s)", op, i, row)
		is := func(err, want error) bool {
			t.Helper()
			require.ErrorIs(t, err, want, calls)
			require.Equal(t, want == keep.ErrStale, errors.Is(err, keep.ErrStale), calls)
			return err == nil
		}
		hasLog := m.host != "" && options.Strategy != savepoint.SnapshotOnly
		switch d.host = text; {
		case op == "Save":
			if _, err := s.Save(ctx, "a", &d.den); is(err, rows[row].save) {
				m.saved(d)
			}
		case op == "Go":
			ack := s.Go(ctx, "a", &d.den)
			if is(errors.Join(s.Machines().DB().Flush(ctx), ack.Err()), rows[row].save) {
				m.saved(d)
			}
		case op == "Send" && row != "in play":
			require.Equal(t, rows[row].sends, s.delivers(&d.den), calls)
			if rows[row].sendStores {
				m.saved(d)
			} else if row == "changed" || row == "replaced" || row == "removed" {
				require.NotEmpty(t, s.unsaved(), calls)
			}
		case op == "Revert" && (m.host != "" || row != "new"):
			want := rows[row].revert
			if row == "removed" {
				want = savepoint.ErrDeleted // The latest state is the deleted one.
			}
			if _, err := s.Revert(ctx, "a", &d.den, savepoint.Latest()); is(err, want) {
				m.loaded(d)
			}
		case op == "Delete":
			d.deleted = is(s.Delete(ctx, "a", &d.den), rows[row].delete)
			if row == "current" || row == "removed" {
				m.host, m.game = "", m.game+1
			} else if d.seen == nil {
				d.seen = new(m.modelState)
			}
		case op == "Reload" && m.host != "":
			must(s.Reload(ctx, "a", &d.den))
			m.loaded(d)
		case op == "new":
			structs[i] = new(modelStruct)
		case op == "repair" && m.host != "":
			save(t, s.Store, text, &den{host: text})
			must(s.Machines().Save(ctx, "a", must(s.Machines().Load(ctx, text)).Value))
			m.host = text
		case op == "redact" && hasLog:
			err := s.Redact(ctx, "a", func(d *den, _ *savepoint.Meta) error { d.host = text; return nil })
			if !errors.Is(err, savepoint.ErrCompacted) && is(err, nil) {
				m.host = text
			}
		case op == "remove" && m.host != "":
			must(s.Machines().Delete(ctx, "a"))
			m.host, m.life = "", m.life+1
		case op == "purge" && m.host != "":
			require.NoError(t, s.Machines().Purge(ctx, "a"))
			m.host, m.game = "", m.game+1
		case op == "maintain" && hasLog:
			must(s.Machines().Mark(ctx, "a", must(s.Machines().Load(ctx, "a")).Seq, errors.New("suspicious")))
			must(s.Machines().Compact(ctx, "a", savepoint.Latest()))
		case op == "reopen":
			require.NoError(t, s.Machines().DB().Close())
			start()
			for i, d := range structs {
				if d.seen == nil { // A struct that was refused can become outdated too.
					structs[i] = new(modelStruct)
				}
			}
		default:
			continue
		}
		met[op+" "+row] = true
		require.Equal(t, m.host, s.host(), calls)
	}
}
