//go:build slow

package cli_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

func TestSet_ADuration(t *testing.T) {
	path, _, load := liveDerby(t)
	notRepaired(t, "write 45s", "set", path, "g", "Turn=45", "-yes")
	assert.Contains(t, repaired(t, "set", path, "g", "Turn=45ns", "-yes"), "Turn: 0s → 45ns")
	setAndUndo(t, func() { assert.Equal(t, 90*time.Second, load().Value.Turn) }, path, "g", "Turn=1m30s")
	assert.EqualValues(t, 45, load().Value.Turn)
}

func TestSet_Interrupted(t *testing.T) {
	path, db := repairable(t)
	k, during := derbies, func() {}
	k.Validate = func(d *derby) error {
		if d.Ticks == 7 {
			during()
		}
		return nil
	}
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "g", derby{Stage: "on"})
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	during = cancel
	_, err = bridge.Of(db).Repair(ctx, repair.Request{Op: repair.Set, Kind: k.Name, ID: "g", Assignments: []edit.Assignment{{Path: "Ticks", Value: codec.AppendInt(nil, 7)}}})
	assert.ErrorIs(t, err, context.Canceled)
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	assert.Zero(t, st.Value.Ticks)

	// The command does not wait for a server that is still busy with its write.
	ctx, cancel = context.WithCancel(t.Context())
	ended, calls := make(chan struct{}), 0
	defer close(ended)
	during = func() {
		if calls++; calls == 2 { // The first is the preview.
			cancel()
			<-ended
		}
	}
	var errs strings.Builder
	assert.NotZero(t, cli.Run(ctx, []string{"set", path, "g", "Ticks=7", "-yes"}, nil, io.Discard, &errs))
	assert.Contains(t, errs.String(), "may have been made")
}
