package removal_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A darts game is the state of the tests in which a rule changes.
type darts struct {
	Score, Leg int // Leg is the score since the last throw with NewLeg.
	Status     string
	Over       bool
}

// These are one event under the rules of several releases.
type (
	throw struct {
		Who          string
		NewLeg, Last bool
	}
	tenfoldThrow throw // scores ten points, and has another message
	strictThrow  throw // rejects the third throw
	earlyThrow   throw // ends the game at two points
)

func (e throw) score(g *darts, points int, format string) error {
	g.Score += points
	g.Leg += points
	if e.NewLeg {
		g.Leg = 0
	}
	g.Status, g.Over = fmt.Sprintf(format, e.Who, g.Score), e.Last
	return nil
}

func (e throw) Apply(g *darts, _ savepoint.Meta) error { return e.score(g, 1, "%s has %d") }

func (e tenfoldThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 10, "%[2]d points for %[1]s")
}

func (e strictThrow) Apply(g *darts, m savepoint.Meta) error {
	if g.Score == 2 {
		return errors.New("no third throw")
	}
	return throw(e).Apply(g, m)
}

func (e earlyThrow) Apply(g *darts, m savepoint.Meta) error {
	e.Last = g.Score >= 1
	return throw(e).Apply(g, m)
}

func dartsKind(minor uint16, rule savepoint.Event[darts]) savepoint.Kind[darts] {
	return savepoint.Kind[darts]{Name: "darts", Version: savepoint.V(1, minor, 0), Events: savepoint.Events[darts]{"throw": rule}, Unrecorded: true,
		Phase: func(g *darts) string {
			if g.Over {
				return "over"
			}
			return "playing"
		},
		Labels: func(g *darts) []string { return []string{fmt.Sprint("score ", g.Score)} },
		Final:  []string{"over"}, FinalAsStored: true}
}

var firstDarts = dartsKind(0, throw{})

// dartsPath returns the path of a new file. It is short, to leave room for the admin socket.
func dartsPath(t *testing.T) string {
	dir, err := os.MkdirTemp("", "darts")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "g.db")
}

// serveDarts runs a release while fn runs. It has either an archive or, if that is nil, an admin socket.
func serveDarts(t *testing.T, path string, k savepoint.Kind[darts], archive *dbtest.Shelf, fn func(*savepoint.Store[darts])) {
	t.Helper()
	o := savepoint.Options{Logger: slog.New(slog.DiscardHandler), RetainEvery: -1, Admin: archive == nil}
	if archive != nil {
		o.Archive = archive
	}
	dbtest.WithKind(t, path, o, k, fn)
}

// throwDarts makes n throws of the first release. The last one is given.
func throwDarts(t *testing.T, s *savepoint.Store[darts], id string, n int, last throw) {
	t.Helper()
	for range n - 1 {
		dbtest.AppendAll(t, s, id, throw{Who: "Annabel"})
	}
	last.Who = "Annabel"
	dbtest.AppendAll(t, s, id, last)
}

// playedDarts returns a file in which the release k has left "idle" and "over" with n points each.
func playedDarts(t *testing.T, k savepoint.Kind[darts], n int) string {
	path := dartsPath(t)
	serveDarts(t, path, k, nil, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "idle", n, throw{})
		throwDarts(t, s, "over", n, throw{Last: true})
	})
	return path
}

// assertPast checks that each earlier state of a game is as the first release played it, or refused.
func assertPast(t *testing.T, s *savepoint.Store[darts], id string, upTo int) {
	t.Helper()
	for seq := 1; seq <= upTo; seq++ {
		st, err := s.At(t.Context(), id, savepoint.AtSeq(uint64(seq)))
		if errors.Is(err, savepoint.ErrNoPoint) || errors.Is(err, savepoint.ErrCompacted) || errors.Is(err, savepoint.ErrProgram) {
			continue
		}
		require.NoError(t, err)
		assert.Equal(t, seq, st.Value.Score, "%s at %d", id, seq)
	}
}

// assertNoFault checks that Verify reports nothing, even if it has nothing to compare.
func assertNoFault(t *testing.T, s *savepoint.Store[darts], id string) {
	t.Helper()
	rep, err := s.Verify(t.Context(), id)
	require.NoError(t, err)
	assert.Empty(t, rep.Divergences)
}

// dartsCommand runs a command in a binary with the given kinds.
func dartsCommand(t *testing.T, input string, args []string, kinds ...savepoint.Kind[darts]) (status int, out, notes string) {
	var options []cli.Option
	for _, k := range kinds {
		options = append(options, cli.Kind(k))
	}
	var stdout, stderr strings.Builder
	status = cli.Run(t.Context(), args, strings.NewReader(input), &stdout, &stderr, options...)
	return status, stdout.String(), stderr.String()
}
