package core

import (
	"context"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// copySource is a source that has one copy of a log.
type copySource struct{ *machinelog.Copy }

func (copySource) Name() string { return "copy" }

func (s copySource) Find(context.Context, string, string, uint64) (*machinelog.Copy, error) {
	return s.Copy, nil
}

// The encoded state and the tail give the computed state, however the records are divided between
// the source and the file, and wherever the tail is shortened.
func TestFromSource_Tail(t *testing.T) {
	const moves = 8
	ctx := t.Context()
	kind := purseKind(t)
	db := new(DB)
	db.Engine = storePurse(t, "p", moves)

	normal := maxTail
	defer func() { maxTail = normal }()
	for _, maxTail = range []int{normal, 64} {
		for copied := range moves + 1 {
			c, err := db.LogOf(kind, "p").Copy(ctx, machinelog.NewestSnapshot(0).AndRecords(moves))
			require.NoError(t, err)
			c.Records = c.Records[:copied]
			a := newAttempt(db, kind.At("p").After(moves))
			state, err := fromSource(ctx, a, copySource{c})
			a.free()
			require.NoError(t, err)
			require.Equal(t, maxTail < normal, state.encSeq > 0, "whether the tail was shortened")

			m := NewMachine(kind, "p")
			m.SetLoaded(db, state)
			r, err := m.Replayed()
			require.NoError(t, err)
			require.EqualValues(t, moves, r.Seq, "%d records in the copy", copied)
			require.Equal(t, &purse{moves}, r.State)
		}
	}
}

type purse struct{ Coins int }

type earn struct{ Coins int }

// purseKind returns a kind with only the functions that a replay needs.
func purseKind(t *testing.T) *Kind {
	kind, problems := NewKind(&KindSpec{
		Name:      "purse",
		Given:     reflect.ValueOf(struct{ Events map[string]any }{map[string]any{"earn": earn{}}}),
		StateType: reflect.TypeFor[purse](),
		Funcs: KindFuncs{
			NewState: func() any { return new(purse) },
			ValueOf:  func(st any) any { return st },
			Apply: func(ev, value any, _ *savepoint.Meta) error {
				value.(*purse).Coins += reflect.Indirect(reflect.ValueOf(ev)).Interface().(earn).Coins
				return nil
			},
		},
	})
	require.Empty(t, problems)
	return kind
}

// storePurse returns an engine with a purse that starts empty, and earns a coin with each move.
func storePurse(t *testing.T, id string, moves uint64) engine.Engine {
	const version = 1 << 32 // 1.0.0
	empty, err := codec.Marshal(purse{})
	require.NoError(t, err)
	coin, err := codec.Marshal(earn{1})
	require.NoError(t, err)

	key := record.MachineKey("purse", id)
	w := engine.Write{Machine: key, Kind: 1, Schema: version, Seq: moves}
	base := record.Snapshot{Kind: "purse", ID: id, Version: version, Pinned: true, State: empty}
	w.Snapshots = []engine.Snapshot{{Bytes: base.Append(nil, key)}}
	head := record.Head{Version: version}
	for range moves {
		e := record.Envelope{Name: "earn", Version: version, Payload: coin}
		b := e.Append(nil)
		head.Digest = head.Digest.Next(b)
		w.Events = append(w.Events, engine.Event{Bytes: b})
	}
	w.Head = head.Append(nil, key)
	w.Token = head.Digest

	eng := memory.New()
	results := make([]engine.Result, 1)
	require.NoError(t, eng.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, results))
	require.NoError(t, results[0].Err)
	return eng
}
