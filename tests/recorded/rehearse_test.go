//go:build slow

package recorded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// boasted is an event that few games have.
type boasted struct{}

func (boasted) Apply(g *dice, _ savepoint.Meta) error {
	applied.Add(1)
	g.Banner = "unbeaten"
	return nil
}

// boastedLouder is boasted after an accidental change.
type boastedLouder struct{}

func (boastedLouder) Apply(g *dice, _ savepoint.Meta) error {
	g.Banner = "UNBEATEN"
	return nil
}

func withBoast(r *release)  { r.kind.Events["boasted"] = boasted{} }
func withLouder(r *release) { r.kind.Events["boasted"] = boastedLouder{} }

// rehearseFill appends the events and then n rolls to each of the games, one write for each move.
func rehearseFill(s *studio, ids []string, n int, events ...savepoint.Event[dice]) {
	s.t.Helper()
	events = append(events, slices.Repeat([]savepoint.Event[dice]{rolled{}}, n)...)
	for _, id := range ids {
		for _, e := range events {
			require.NoError(s.t, s.Go(s.t.Context(), id, e).Err())
		}
	}
	require.NoError(s.t, s.DB().Flush(s.t.Context()))
}

func rehearseIDs(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint("crowd-", i))
	}
	return ids
}

// rehearseSources stops the studio, and returns the paths of its extract and its file.
func rehearseSources(s *studio) (extract, file string) {
	s.t.Helper()
	extract = filepath.Join(s.t.TempDir(), "extract.db")
	require.NoError(s.t, bridge.Of(s.DB()).Extract(s.t.Context(), extract))
	return extract, s.stop().path
}

// rehearseOpen opens a file read-only with a release. The caller closes it.
func rehearseOpen(t *testing.T, path string, r *release) *savepoint.Store[dice] {
	t.Helper()
	running.Store(&r.rule)
	r.options.ReadOnly = true
	db, err := savepoint.Open(path, &r.options)
	require.NoError(t, err)
	games, err := savepoint.Register(db, r.kind)
	require.NoError(t, err)
	return games
}

// rehearseOn rehearses a release on a file, in which no game may be skipped.
func rehearseOn(t *testing.T, path string, r *release) (rep findings.Report, err error) {
	t.Helper()
	db := rehearseOpen(t, path, r).DB()
	defer db.Close()
	applied.Store(0)
	err = bridge.Of(db).Rehearse(t.Context(), &rep)
	require.Empty(t, rep.Skipped)
	return rep, err
}

// rehearseForgetful keeps the state small, so that only the log grows.
func rehearseForgetful(g *dice, player string, die int) error {
	g.Rolls = nil
	return times(1)(g, player, die)
}

func TestRehearse_CostIsIndependentOfAge(t *testing.T) {
	long.Sweep(t)
	extractSize := func(rolls int) int64 {
		s := newStudio(t).deploy(0, withRule(rehearseForgetful))
		s.playAtOnce("g", rolls, joined{host})
		extract, file := rehearseSources(s)
		for _, path := range []string{extract, file} {
			rep, err := rehearseOn(t, path, newRelease(0, withRule(rehearseForgetful)))
			require.NoError(t, err)
			require.InDelta(t, 5000, rep.Moves, 100)
			require.EqualValues(t, rep.Moves, applied.Load())
		}
		info, err := os.Stat(extract)
		require.NoError(t, err)
		return info.Size()
	}
	require.LessOrEqual(t, extractSize(15_550), extractSize(5550))
}

func TestRehearse_OnlyTheRunningMinorVersion(t *testing.T) {
	s := newStudio(t).deploy(0)
	rehearseFill(s, []string{"g", "dormant"}, 30, joined{host})
	rehearseFill(s.deploy(1), []string{"g"}, 7)
	extract, file := rehearseSources(s)
	for _, path := range []string{extract, file} {
		rep, err := rehearseOn(t, path, newRelease(2))
		require.NoError(t, err)
		require.Equal(t, 2, rep.Machines)
		require.EqualValues(t, 7, applied.Load())
		require.True(t, rep.NewRules)
	}
}

// The only boast lies far back in the game that was played least recently.
func TestRehearse_RareEventInACrowd(t *testing.T) {
	long.Sweep(t)
	keys := keystore.Dir(t.TempDir())
	erasable := func(r *release) {
		r.kind.Erasable = true
		r.options.KeyStore = keys
	}
	for _, c := range []struct {
		name      string
		kind      change
		crowd     int
		rolls     int
		mostMoves int
	}{
		{name: "more games than moves", kind: func(*release) {}, crowd: 5200, rolls: 1, mostMoves: 5001},
		{name: "unrecorded", kind: unrecorded, crowd: 60, rolls: 199, mostMoves: 6100},
		{name: "erasable", kind: erasable, crowd: 49, rolls: 101, mostMoves: 5011},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStudio(t).deploy(0, c.kind, withBoast)
			rehearseFill(s, []string{"g"}, 250, joined{host})
			rehearseFill(s, []string{"g"}, 448, boasted{})
			rehearseFill(s, rehearseIDs(c.crowd), c.rolls, joined{host})
			extract, file := rehearseSources(s)
			for _, path := range []string{extract, file} {
				rep, err := rehearseOn(t, path, newRelease(0, c.kind, withBoast))
				require.NoError(t, err)
				require.Equal(t, c.crowd+1, rep.Machines)
				require.LessOrEqual(t, rep.Moves, c.mostMoves)

				rep, err = rehearseOn(t, path, newRelease(0, c.kind, withLouder))
				require.ErrorContains(t, err, "boasted")
				require.Len(t, rep.Problems, 1)
				require.Equal(t, "g", rep.Problems[0].ID)
			}
			_, err := rehearseOn(t, extract, newRelease(0, c.kind, withBoast, withRule(times(2))))
			require.ErrorContains(t, err, "(rolled)")

			// Earlier releases verify an extract from its base.
			games := rehearseOpen(t, extract, newRelease(0, c.kind, withBoast))
			defer games.DB().Close()
			verified, err := games.Verify(t.Context(), "g")
			require.NoError(t, err)
			require.Empty(t, verified.Divergences)
			require.NotEmpty(t, verified.Gaps)
			require.Less(t, verified.Events, 400)
		})
	}
}

// rehearseAgainst returns a rule that differs only for one player, and only after some rolls.
func rehearseAgainst(victim string, rolls int) change {
	return withRule(func(g *dice, player string, die int) error {
		if player == victim && len(g.Rolls) == rolls {
			die++
		}
		return times(1)(g, player, die)
	})
}

func TestRehearse_EveryUnrecordedTail(t *testing.T) {
	long.Sweep(t)
	s := newStudio(t).deploy(0, unrecorded)
	rehearseFill(s, []string{"g"}, 120, joined{guest})
	rehearseFill(s, rehearseIDs(70), 90, joined{host})
	extract, _ := rehearseSources(s)
	rep, err := rehearseOn(t, extract, newRelease(0, unrecorded, rehearseAgainst(guest, 110)))
	require.ErrorContains(t, err, `"g"`)
	require.Equal(t, 70*91+21, rep.Moves)
}

func TestRehearse_VerifyStaysComplete(t *testing.T) {
	long.Sweep(t)
	s := newStudio(t).deploy(0).crowded(49)
	rehearseFill(s, []string{"g"}, 300, joined{host})
	s.deploy(0, rehearseAgainst(host, 50))
	require.NoError(t, s.DB().Rehearse(t.Context()))
	rep, err := s.Verify(t.Context(), "g")
	require.NoError(t, err)
	require.Len(t, rep.Divergences, 1)
}

// The Rebuild lies between the boast and the latest moves, where the rehearsal replays nothing.
func TestRehearse_RareEventBeforeARebuild(t *testing.T) {
	long.Sweep(t)
	s := newStudio(t).deploy(0, withBoast).crowded(49)
	rehearseFill(s, []string{"g"}, 150, joined{host}, boasted{})
	_, err := s.deploy(0, withLouder).Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	rehearseFill(s, []string{"g"}, 300)
	extract, file := rehearseSources(s)
	for _, path := range []string{extract, file} {
		_, err := rehearseOn(t, path, newRelease(0, withLouder))
		require.NoError(t, err)
	}
}
