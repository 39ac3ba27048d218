//go:build slow

package rollback_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests Rebuild for games that have been through a rollback.

var v11 = sp.V(1, 1, 0)

// jackpotRelease has a migration from version 1.1 if version is v2.
func jackpotRelease(version sp.Version, recorded bool, rule sp.Event[jackpot]) sp.Kind[jackpot] {
	k := sp.Kind[jackpot]{Name: "pot", Version: version, Unrecorded: !recorded, Events: sp.Events[jackpot]{"bet": rule}}
	if version == v2 {
		same := func(d sp.Doc) (sp.Doc, error) { return d, nil }
		k.Migrations = []sp.Migration{{From: v11, To: v2, Up: same, Down: same}}
	}
	return k
}

// lostJackpot returns a closed file in which version 1.1 has counted three bets in a new field, and
// version 1.0 has then made a write that loses the field.
func lostJackpot(t *testing.T, recorded bool, write func(*sp.Store[pot])) string {
	path := shortPath(t)
	games := served(t, path, jackpotRelease(v11, recorded, countedBet{}))
	dbtest.AppendAll[jackpot](t, games, "g", countedBet{N: 1}, countedBet{N: 1}, countedBet{N: 1})
	require.NoError(t, games.DB().Close())
	previous := potRelease(0, bet{})
	previous.Recorded, previous.Unrecorded = recorded, !recorded
	rollBack(t, path, cli.Kind(previous))
	old := served(t, path, previous)
	write(old)
	require.NoError(t, old.DB().Close())
	return path
}

func TestRebuild_KeepsTheLossOfAField(t *testing.T) {
	for name, write := range map[string]func(*sp.Store[pot]){
		"undo":     func(old *sp.Store[pot]) { require.NoError(t, undoLast(t, old)) },
		"recovery": func(old *sp.Store[pot]) { must(old.Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(2)})) },
	} {
		for _, version := range []sp.Version{sp.V(1, 2, 0), v2} {
			for _, recorded := range []bool{false, true} {
				t.Run(fmt.Sprint(name, " ", version, " ", recorded), func(t *testing.T) {
					long.OneIn(t, 3)
					games := served(t, lostJackpot(t, recorded, write), jackpotRelease(version, recorded, countedBet{}))
					rep := must(games.Rebuild(t.Context(), "g", sp.RebuildOptions{}))
					assert.Zero(t, rep.Rebuilt)
					assert.Empty(t, rep.Uncorrected)
					assert.Equal(t, jackpot{Chips: 2}, dbtest.Load(t, games, "g").Value)
				})
			}
		}
	}
}

func TestRebuild_ListsALossBeforeAMigration(t *testing.T) {
	for _, recorded := range []bool{false, true} {
		path := lostJackpot(t, recorded, func(old *sp.Store[pot]) { placeBets(t, old, 1) })
		games := served(t, path, jackpotRelease(v2, recorded, richBet{}))
		rep := must(games.Rebuild(t.Context(), "g", sp.RebuildOptions{}))
		require.Len(t, rep.Uncorrected, 1)
		assert.Contains(t, rep.Uncorrected[0], "record 4: its state comes from a rollback")
		assert.Equal(t, 3+2, dbtest.Load(t, games, "g").Value.Chips)
		assert.Zero(t, dbtest.Rebuild(t, games, "g"), "a second Rebuild")
	}
}

func TestRebuild_DoesNotUndoOneBeforeAMigration(t *testing.T) {
	for _, recorded := range []bool{false, true} {
		path := lostJackpot(t, recorded, func(old *sp.Store[pot]) { placeBets(t, old, 1) })
		games := served(t, path, jackpotRelease(v11, recorded, richBet{}))
		rebuilt := dbtest.Rebuild(t, games, "g")
		require.Equal(t, 8, dbtest.Load(t, games, "g").Value.Chips)
		must(games.Snapshot(t.Context(), "g"))
		require.NoError(t, games.DB().Close())

		games = served(t, path, jackpotRelease(v2, recorded, richBet{}))
		_, err := games.Rebuild(t.Context(), "g", sp.RebuildOptions{})
		dbtest.AssertError(t, err, sp.ErrUnsupported, fmt.Sprint("undo the Rebuild in record ", rebuilt), "compact")
		must(games.Compact(t.Context(), "g", sp.AtSeq(rebuilt)))
		dbtest.Rebuild(t, games, "g")
		assert.Equal(t, 8, dbtest.Load(t, games, "g").Value.Chips)
	}
}

func TestRebuild_ListsAMajorRollback(t *testing.T) {
	for name, o := range map[string]sp.MigrateOptions{"Down": {To: v11}, "Restore": {To: v11, Restore: true, TakeBack: true}} {
		t.Run(name, func(t *testing.T) {
			path := shortPath(t)
			release := func(version sp.Version, rule sp.Event[jackpot], fn func(*sp.Store[jackpot])) {
				games := served(t, path, jackpotRelease(version, true, rule))
				fn(games)
				require.NoError(t, games.DB().Close())
			}
			play := func(games *sp.Store[jackpot]) { must(games.Append(t.Context(), "g", countedBet{N: 1})) }
			uncorrected := func(games *sp.Store[jackpot]) []string {
				return must(games.Rebuild(t.Context(), "g", sp.RebuildOptions{})).Uncorrected
			}
			release(v11, countedBet{}, play)
			release(v2, countedBet{}, func(games *sp.Store[jackpot]) {
				play(games)
				must(games.Migrate(t.Context(), o))
			})
			release(v11, countedBet{}, play)
			release(v2, countedBet{}, func(games *sp.Store[jackpot]) { assert.Empty(t, uncorrected(games)) })
			release(v2, richBet{}, func(games *sp.Store[jackpot]) { assert.Len(t, uncorrected(games), 1) })
		})
	}
}

// The base is a snapshot of version 1.1, which the first Rebuild has left as it was played.
func TestRebuild_DoesNotUndoOneAfterAnOlderBase(t *testing.T) {
	games := served(t, shortPath(t), jackpotRelease(v11, false, countedBet{}))
	dbtest.AppendAll[jackpot](t, games, "g", countedBet{N: 1}, countedBet{N: 1})
	require.NoError(t, games.DB().Close())
	fixed := jackpotRelease(v2, false, richBet{})
	games = served(t, games.DB().Path(), fixed)
	dbtest.Rebuild(t, games, "g")
	require.EqualValues(t, 2, must(games.Compact(t.Context(), "g", sp.AtSeq(2))).Base)
	require.NoError(t, games.DB().Close())
	for _, path := range []string{games.DB().Path(), dbtest.Reimport(t, games.DB().Path(), fixed)} {
		for _, version := range []sp.Version{v2, sp.V(2, 1, 0)} {
			next := fixed
			next.Version = version
			games := dbtest.OpenKind(t, path, sp.Options{}, next)
			_, err := games.Rebuild(t.Context(), "g", sp.RebuildOptions{})
			dbtest.AssertError(t, err, sp.ErrCompacted, "may undo the Rebuild in record 4")
			require.NoError(t, games.DB().Close())
		}
	}
}

func TestRebuild_KeepsWhatDownHasLost(t *testing.T) {
	previous, newer := jackpotRelease(v11, true, countedBet{}), jackpotRelease(v2, true, countedBet{})
	newer.Migrations[0].Down = func(d sp.Doc) (sp.Doc, error) {
		delete(d, "Jackpot")
		return d, nil
	}
	games := served(t, shortPath(t), previous)
	must(games.Append(t.Context(), "g", countedBet{N: 1}))
	require.NoError(t, games.DB().Close())
	games = served(t, games.DB().Path(), newer)
	must(games.Migrate(t.Context(), sp.MigrateOptions{}))
	must(games.Migrate(t.Context(), sp.MigrateOptions{To: v11}))
	require.NoError(t, games.DB().Close())

	games = served(t, games.DB().Path(), previous)
	assert.Zero(t, dbtest.Rebuild(t, games, "g"))
	assert.Equal(t, jackpot{Chips: 1}, dbtest.Load(t, games, "g").Value)

	// An export does not say that Down has lost a value, so that looks like a mistake of Apply.
	require.NoError(t, games.DB().Close())
	games = served(t, reimported(t, games.DB().Path(), cli.Kind(previous)), previous)
	rep := must(games.Rebuild(t.Context(), "g", sp.RebuildOptions{DryRun: true}))
	assert.Equal(t, []string{"Jackpot: 0 != 1"}, rep.Differences)
}

func TestRebuild_DoesNotUndoOneUnderAStricterValidate(t *testing.T) {
	games := firstBets(t, 1, 1)
	repairPot(t, games, "Stage=river")
	placeBets(t, games, 1)
	fixed := potRelease(1, doubleBet{})
	games = redeploy(t, games, fixed)
	rebuilt := dbtest.Rebuild(t, games, "g")

	fixed.Validate = func(p *pot) error {
		if p.Stage == "river" {
			return errors.New("there is no river")
		}
		return nil
	}
	games = redeploy(t, games, fixed)
	_, err := games.Rebuild(t.Context(), "g", sp.RebuildOptions{})
	dbtest.AssertError(t, err, sp.ErrUnsupported, "Validate", fmt.Sprint("undo the Rebuild in record ", rebuilt))
	must(games.Compact(t.Context(), "g", sp.AtSeq(rebuilt)))
	assert.Zero(t, dbtest.Rebuild(t, games, "g"))
	assert.Equal(t, 6, dbtest.Load(t, games, "g").Value.Chips)
}
