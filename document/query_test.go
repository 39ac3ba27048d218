package document_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

func TestQuery_Action(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "rooms.db")
	check := func(db *savepoint.DB) {
		for _, q := range []savepoint.Query{{}, {Kind: "room", ID: "a"}} {
			var seqs []uint64
			q.Action, q.Limit = "deal", 1
			for more := true; more; more = q.Cursor != "" {
				page, err := db.Query(ctx, q)
				require.NoError(t, err)
				for _, r := range page.Records {
					seqs = append(seqs, r.Seq)
				}
				if q.Cursor = page.Next; q.Cursor != "" {
					other := q
					other.Action = "bid"
					_, err := db.Query(ctx, other)
					require.ErrorIs(t, err, savepoint.ErrBadCursor)
				}
			}
			assert.Equal(t, []uint64{1, 4}, seqs)
		}
		require.NoError(t, db.Close())
	}

	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	rooms, err := savepoint.Register(db, document.Kind("room"))
	require.NoError(t, err)
	for _, e := range []savepoint.Event[savepoint.Doc]{
		document.Transition{Action: "deal"},
		document.Transition{Action: "bid"},
		document.Update{Set: map[string]any{"Action": "deal"}},
		document.Transition{Action: "deal"},
	} {
		_, err := rooms.Append(ctx, "a", e)
		require.NoError(t, err)
	}
	check(db)

	unregistered, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	check(unregistered)
}
