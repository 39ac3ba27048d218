//go:build slow

package rollback_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// importedAfterRollback returns the path of a new file with the game "g". Its first two bets are
// from version 1.0, which has crashed. Version 1.1 has then called use, and was rolled back.
func importedAfterRollback(t *testing.T, use func(*sp.Store[pot])) string {
	ctx, previous := t.Context(), potKind(sp.Hybrid)
	old := served(t, shortPath(t), previous)
	must(old.Append(ctx, "g", bet{N: 1}))
	must(old.Append(ctx, "g", bet{N: 1}))
	path := dbfile.Copied(t, old.DB().Path())

	newer := previous
	newer.Version = sp.V(1, 1, 0)
	dbtest.WithKind(t, path, sp.Options{Logger: slog.New(slog.DiscardHandler)}, newer, use)
	rollBack(t, path, cli.Kind(previous))
	dbtest.WithKind(t, path, sp.Options{Logger: slog.New(slog.DiscardHandler)}, previous, func(old *sp.Store[pot]) {
		must(old.Save(ctx, "g", pot{Chips: 10}))
		must(old.Append(ctx, "g", bet{N: 1}))
	})

	to := shortPath(t)
	var export, log bytes.Buffer
	require.Zero(t, cli.Run(ctx, []string{"export", path}, strings.NewReader(""), &export, &log, cli.Kind(previous)), "%s", &log)
	require.Zero(t, cli.Run(ctx, []string{"import", to, "-"}, &export, &log, &log, cli.Kind(previous)), "%s", &log)
	return to
}

// An export omits the consent of a rollback, so the previous release needs an option to read what
// the newer one has stored. Verify skips that data.
func TestPrevious_AfterAnImport(t *testing.T) {
	ctx := t.Context()
	for name, use := range map[string]func(*sp.Store[pot]){
		"move":     func(s *sp.Store[pot]) { must(s.Append(ctx, "g", bet{N: 1})) },
		"snapshot": func(s *sp.Store[pot]) { must(s.Snapshot(ctx, "g")) },
		"mark":     func(s *sp.Store[pot]) { must(s.Mark(ctx, "g", 2, errors.New("suspect"))) },
	} {
		t.Run(name, func(t *testing.T) {
			path := importedAfterRollback(t, use)
			for _, accepted := range [][]string{nil, {"pot:"}} {
				opt := sp.Options{AcceptLossOf: accepted, Logger: slog.New(slog.DiscardHandler)}
				dbtest.WithKind(t, path, opt, potKind(sp.Hybrid), func(old *sp.Store[pot]) {
					for seq := range must(old.Load(ctx, "g")).Seq {
						st, err := old.At(ctx, "g", sp.AtSeq(seq+1))
						needsOption := accepted == nil && (errors.Is(err, sp.ErrNewer) || errors.Is(err, sp.ErrNoPoint))
						if !needsOption {
							assert.NoError(t, err)
							assert.Positive(t, st.Value.Chips)
						}
					}
					_, err := old.Verify(ctx, "g")
					assert.NoError(t, err)
					assert.NoError(t, old.DB().Rehearse(ctx))
				})
			}
		})
	}
}
