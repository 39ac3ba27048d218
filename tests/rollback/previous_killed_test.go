package rollback_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
)

// This file kills the newer release between the command rollback and the deploy. The previous
// release must then load the state that was played, or refuse.

const repeatCommand = `run "rollback <file.db>" with this binary while the newer release is running`

// requirePlayedOrRefused starts the previous release on a copy of a file that is in use.
func requirePlayedOrRefused[S any](t *testing.T, path string, previous sp.Kind[S], id string, check func(S)) {
	t.Helper()
	old, err := sp.Register(openServed(t, dbfile.Copied(t, path)), previous)
	if err == nil {
		got, failed := old.Load(t.Context(), id)
		if err = failed; err == nil {
			check(got.Value)
			return
		}
	}
	require.ErrorContains(t, err, repeatCommand)
}

// The newer release has started again after a first attempt, which has left its consent in the file.
func TestKilled_DuringASecondAttempt(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	previous, newer := potKind(sp.Hybrid), jackpotKind(sp.Hybrid, sp.V(1, 1, 0))
	games := served(t, path, newer)
	must(games.Append(ctx, "g", richBet{N: 1}))
	rollBack(t, path, cli.Kind(previous))
	require.NoError(t, games.DB().Close())

	games = served(t, path, newer)
	rollBack(t, path, cli.Kind(previous))
	must(games.Append(ctx, "g", richBet{N: 10}))
	requirePlayedOrRefused(t, path, previous, "g", func(p pot) { assert.Equal(t, 22, p.Chips) })
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 22, must(served(t, path, previous).Load(ctx, "g")).Value.Chips)
}

// Nothing that is stored shows the changed rule, and the match is not played after the command.
func TestKilled_WithAnIdleLargeState(t *testing.T) {
	path, previous := shortPath(t), siegeKind(sp.Hybrid, v1, volley{})
	s := startSieges(t, path, siegeKind(sp.Hybrid, v1, barrage{}), 8)
	s.play(patchedFrom + 3)
	require.Contains(t, rollBack(t, path, cli.Kind(previous)), "siege: unchanged")
	for _, id := range s.ids {
		requirePlayedOrRefused(t, path, previous, id, func(s siege) { assert.Equal(t, patchedFrom+6, s.Damage) })
	}
}

// The digest of a tab depends on its tags.
type (
	tab struct {
		Sum int `msgpack:",omitempty"`
	}
	drink      struct{}
	dearDrink  struct{}
	cheapDrink struct{}
)

func (drink) Apply(s *tab, _ sp.Meta) error      { s.Sum += 2; return nil }
func (dearDrink) Apply(s *tab, _ sp.Meta) error  { s.Sum += 3; return nil }
func (cheapDrink) Apply(s *tab, _ sp.Meta) error { s.Sum++; return nil }

func tabKind(version sp.Version, e sp.Event[tab]) sp.Kind[tab] {
	return sp.Kind[tab]{Name: "tab", Version: version, Unrecorded: true, Events: sp.Events[tab]{"drink": e}}
}

func TestKilled_WithOmitEmpty(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	previous, newer := tabKind(v1, drink{}), tabKind(v1, dearDrink{})
	games := served(t, path, newer)
	must(games.Save(ctx, "g", tab{}))
	rollBack(t, path, cli.Kind(previous))
	must(games.Append(ctx, "g", dearDrink{}))
	requirePlayedOrRefused(t, path, previous, "g", func(s tab) { assert.Equal(t, 3, s.Sum) })

	killed := dbfile.Copied(t, path)
	assert.Equal(t, 3, must(served(t, killed, newer).Load(ctx, "g")).Value.Sum)
}

// A slate encodes itself.
type (
	chalkboard struct{ Slate slate }
	slate      struct{ Sum int }
	chalk      struct{}
	dearChalk  struct{}
)

func (s slate) MarshalBinary() ([]byte, error)         { return []byte{byte(s.Sum)}, nil }
func (s *slate) UnmarshalBinary(b []byte) error        { s.Sum = int(b[0]); return nil }
func (chalk) Apply(s *chalkboard, _ sp.Meta) error     { s.Slate.Sum += 2; return nil }
func (dearChalk) Apply(s *chalkboard, _ sp.Meta) error { s.Slate.Sum += 3; return nil }

func TestKilled_WithAStateThatEncodesItself(t *testing.T) {
	kind := func(e sp.Event[chalkboard]) sp.Kind[chalkboard] {
		return sp.Kind[chalkboard]{Name: "chalkboard", Unrecorded: true, Events: sp.Events[chalkboard]{"chalk": e}}
	}
	ctx, path, previous := t.Context(), shortPath(t), kind(chalk{})
	games := served(t, path, kind(dearChalk{}))
	for _, id := range []string{"g", "idle"} {
		must(games.Append(ctx, id, dearChalk{}))
	}
	rollBack(t, path, cli.Kind(previous))
	must(games.Append(ctx, "g", dearChalk{}))
	old := served(t, dbfile.Copied(t, path), previous)
	assert.Equal(t, 6, must(old.Load(ctx, "g")).Value.Slate.Sum)
	assert.Equal(t, 3, must(old.Load(ctx, "idle")).Value.Slate.Sum)
}

// rebuilt makes a kind look like that of another executable.
func rebuilt(k sp.Kind[tab]) sp.Kind[tab] {
	k.Labels = func(*tab) []string { return nil }
	return k
}

// A rollback excuses the moves of the withdrawn release, but no later change of a rule.
func TestRolledBack_VerdictOnTheNextRelease(t *testing.T) {
	for _, version := range []sp.Version{sp.V(1, 1, 0), v2} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			ctx, path := t.Context(), shortPath(t)
			migrated := func(k sp.Kind[tab]) sp.Kind[tab] {
				if same := func(d sp.Doc) (sp.Doc, error) { return d, nil }; k.Version.Major > 1 {
					k.Migrations = []sp.Migration{{From: v1, To: v2, Up: same, Down: same}}
				}
				return k
			}
			start := func(k sp.Kind[tab]) error {
				_, err := sp.Register(openServed(t, dbfile.Copied(t, path)), k)
				return err
			}
			play := func(k sp.Kind[tab]) *sp.Store[tab] {
				games := must(sp.Register(openServed(t, path), k))
				for range 3 {
					must(games.Append(ctx, "g", k.Events["drink"]))
				}
				return games
			}
			previous, newer := tabKind(v1, drink{}), migrated(tabKind(version, dearDrink{}))
			newer.ReplaysFrom = version
			require.NoError(t, play(previous).DB().Close())
			games := play(newer)
			rollBack(t, path, cli.Kind(previous))
			must(games.Append(ctx, "g", dearDrink{}))
			rehearse(t, 0, path, cli.Kind(previous))
			require.NoError(t, games.DB().Close())
			assert.NoError(t, start(rebuilt(previous)))

			games = play(previous)
			assert.Equal(t, 24, must(games.Load(ctx, "g")).Value.Sum)
			require.NoError(t, games.DB().Close())
			assert.NoError(t, start(rebuilt(previous)))
			forgotten := rebuilt(tabKind(v1, cheapDrink{}))
			assert.Contains(t, rehearse(t, 1, path, cli.Kind(forgotten)), "raise the minor version")
			assert.ErrorContains(t, start(forgotten), "raise the minor version")

			corrected := migrated(tabKind(sp.V(version.Major, version.Minor+1, 0), cheapDrink{}))
			assert.ErrorContains(t, start(corrected), "Kind.ReplaysFrom")
			corrected.ReplaysFrom = corrected.Version
			rehearse(t, 0, path, cli.Kind(corrected))
			assert.Equal(t, 27, must(play(corrected).Load(ctx, "g")).Value.Sum)
		})
	}
}

// The previous release cannot compare a digest that covers a field which it lacks.
func TestKilled_ThenTheCommandOnTheClosedFile(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	previous, newer := potKind(sp.Hybrid), jackpotKind(sp.Hybrid, sp.V(1, 1, 0))
	games := served(t, path, newer)
	must(games.Append(ctx, "g", richBet{N: 1}))
	must(games.Append(ctx, "idle", richBet{N: 1}))
	rollBack(t, path, cli.Kind(previous))
	must(games.Append(ctx, "g", richBet{N: 10}))
	killed, abandoned := dbfile.Copied(t, path), dbfile.Copied(t, path)
	for _, path := range []string{killed, abandoned} {
		assert.Contains(t, rollBack(t, path, cli.Kind(previous)), "In 1 machine, the latest moves")
		old := served(t, path, previous)
		assert.Equal(t, 2, must(old.Load(ctx, "idle")).Value.Chips)
		_, err := old.Load(ctx, "g")
		require.ErrorContains(t, err, repeatCommand)
		require.ErrorContains(t, err, "recover -accept-replays")
		require.NoError(t, old.DB().Close())
	}

	games = served(t, killed, newer)
	rollBack(t, killed, cli.Kind(previous))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 22, must(served(t, killed, previous).Load(ctx, "g")).Value.Chips)

	command(t, 0, []string{"recover", abandoned, "-accept-replays", "-yes"}, cli.Kind(previous))
	assert.Equal(t, 12, must(served(t, abandoned, previous).Load(ctx, "g")).Value.Chips)
}

// Register cannot see that the converted states have a field which Down has passed on.
func TestKilled_WithAnIdleMajorVersion(t *testing.T) {
	ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
	games := served(t, path, jackpotKind(sp.Hybrid, v2))
	must(games.Append(ctx, "g", richBet{N: 1}))
	rollBack(t, path, cli.Kind(previous))
	assert.Equal(t, 2, must(served(t, dbfile.Copied(t, path), previous).Load(ctx, "g")).Value.Chips)

	must(games.Append(ctx, "g", richBet{N: 1}))
	_, err := sp.Register(openServed(t, dbfile.Copied(t, path)), previous)
	assert.ErrorContains(t, err, repeatCommand)
}

func TestKilled_ByTheDeadlineOfShutdown(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		path, previous := shortPath(t), siegeKind(sp.Hybrid, v1, volley{})
		s := startSieges(t, path, siegeKind(sp.Hybrid, version, barrage{}), 8)
		rollBack(t, path, cli.Kind(previous))
		s.play(patchedFrom + 3)
		late, cancel := context.WithCancel(t.Context())
		cancel()
		_ = s.DB().Shutdown(late)
		require.NoError(t, openServed(t, path).Close()) // It waits for the file.
		requirePlayedOrRefused(t, path, previous, s.ids[0], func(s siege) { assert.Equal(t, patchedFrom+6, s.Damage) })
	}
}

// The sample of a plain start meets events, fields and phases that only the withdrawn release has.
func TestRolledBack_AnotherBuildStarts(t *testing.T) {
	for _, version := range []sp.Version{sp.V(1, 1, 0), v2} {
		ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
		ids := []string{"idle", "continued", "finished", "folded"}
		old := served(t, path, previous)
		for _, id := range ids {
			must(old.Append(ctx, id, bet{N: 1}))
		}
		require.NoError(t, old.DB().Close())
		games := served(t, path, jackpotKind(sp.Hybrid, version))
		for _, id := range ids {
			must(games.Append(ctx, id, richBet{N: 500}))
			must(games.Append(ctx, id, doubled{}))
		}
		rollBack(t, path, cli.Kind(previous))
		must(games.Append(ctx, "finished", doubled{"over"}))
		must(games.Append(ctx, "folded", richBet{1, "folded"}))
		require.NoError(t, games.DB().Close())
		old = served(t, path, previous)
		must(old.Append(ctx, "continued", bet{N: 1}))

		previous.Phase = func(p *pot) string { return p.Stage }
		_, err := sp.Register(openServed(t, dbfile.Copied(t, path)), previous)
		assert.NoError(t, err, version)
	}
}
