package protobuf

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

func TestKeep(t *testing.T) {
	type room struct {
		mu      sync.Mutex
		history []*structpb.Value
		last    *structpb.Value
		options *structpb.Struct
	}
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	rooms, err := keep.Register(db, keep.Kind[room]{Name: "room"})
	require.NoError(t, err)
	options, err := structpb.NewStruct(map[string]any{"$set": 1, "$ref": "x", "blinds": []any{1, 2}})
	require.NoError(t, err)

	r := &room{options: options}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, move := range []*structpb.Value{structpb.NewStringValue("raise"), {}, structpb.NewNumberValue(20)} {
		r.history, r.last, r.options.Fields["$set"] = append(r.history, move), move, structpb.NewNumberValue(float64(i))
		for range 2 { // The second save finds no change.
			head, err := rooms.Save(t.Context(), "r", r)
			require.NoError(t, err)
			require.EqualValues(t, i+1, head.Seq)
		}
		got, err := rooms.Load(t.Context(), "r")
		require.NoError(t, err)
		require.True(t, proto.Equal(move, got.Value.last) && proto.Equal(options, got.Value.options))
		require.Same(t, got.Value.history[i], got.Value.last)
	}
}
