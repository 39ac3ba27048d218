//go:build slow

package rollback_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests which earlier states can be read after a rollback.

func TestHistory_CommandNamesUnreadableReplays(t *testing.T) {
	const major, rule = "cannot read the moves that were made in a newer major version", "If a rule has changed"
	for _, c := range []struct {
		strategy sp.Strategy
		version  sp.Version
		want     string
	}{
		{sp.Hybrid, v1, rule}, {sp.EventSourced, sp.V(1, 1, 0), rule}, {sp.Hybrid, v2, major}, {sp.SnapshotOnly, v2, ""},
	} {
		path, newer := shortPath(t), doubling(c.strategy)
		if newer.Version = c.version; c.version == v2 {
			newer.Migrations = []sp.Migration{{From: v1, To: v2, Up: unchanged, Down: unchanged}}
		}
		games := served(t, path, newer)
		must(games.Append(t.Context(), "g", doubleBet{N: 1}))
		live := rollBack(t, path, cli.Kind(potKind(c.strategy)))
		require.NoError(t, games.DB().Close())
		for _, out := range []string{live, rollBack(t, path, cli.Kind(potKind(c.strategy)))} {
			assert.NotContains(t, out, "Nothing is lost")
			for _, text := range []string{major, rule} {
				assert.Equal(t, text == c.want, strings.Contains(out, text), out)
			}
		}
	}
}

// Version 2 calls the chips coins.
type (
	coffer struct {
		Stage string
		Coins int
	}
	stake bet

	// Version 1.1 adds a field to the bet.
	luckyBet struct {
		N, Luck int
		Stage   string
	}
)

func (e stake) Apply(p *coffer, _ sp.Meta) error {
	p.Stage, p.Coins = e.Stage, p.Coins+e.N
	return nil
}

func (e luckyBet) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips, p.Jackpot = e.Stage, p.Chips+e.N+e.Luck, p.Jackpot+1
	return nil
}

// cofferKind migrates from 1.0. If lenient is set, its Up accepts the jackpot.
func cofferKind(strategy sp.Strategy, lenient bool) sp.Kind[coffer] {
	up := sp.StructMigration(func(p pot) (coffer, error) { return coffer{p.Stage, p.Chips}, nil })
	if lenient {
		up = sp.StructMigration(func(p jackpot) (coffer, error) { return coffer{p.Stage, p.Chips}, nil })
	}
	return sp.Kind[coffer]{Name: "pot", Version: v2, Strategy: strategy, Events: sp.Events[coffer]{"bet": stake{}}, Unrecorded: true,
		Migrations: []sp.Migration{{From: v1, To: v2, Up: up}}}
}

// minorRolledBack returns a running version 1.0 after the rollback of 1.1, which has made the second
// bet in "g". live means that 1.1 was running during the command.
func minorRolledBack(t *testing.T, strategy sp.Strategy, luck int, live bool) *sp.Store[pot] {
	path, newer := shortPath(t), jackpotKind(strategy, sp.V(1, 1, 0))
	newer.Events = sp.Events[jackpot]{"bet": luckyBet{}}
	finish(t, served(t, path, potKind(strategy)), "g", bet{N: 1})
	games := served(t, path, newer)
	must(games.Append(t.Context(), "g", luckyBet{N: 2, Luck: luck}))
	must(games.Snapshot(t.Context(), "g", sp.Tag("lucky")))
	if !live {
		require.NoError(t, games.DB().Close())
	}
	rollBack(t, path, cli.Kind(potKind(strategy)))
	require.NoError(t, games.DB().Close())
	return served(t, path, potKind(strategy))
}

func TestHistory_NextMigrationStartsFromTheOlderVersion(t *testing.T) {
	for _, c := range []struct {
		strategy sp.Strategy
		luck     int
		live     bool
	}{{sp.Hybrid, 0, true}, {sp.Hybrid, 10, true}, {sp.Hybrid, 10, false}, {sp.EventSourced, 0, true}, {sp.EventSourced, 10, true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			long.OneIn(t, 2)
			t.Parallel()
			ctx, old := t.Context(), minorRolledBack(t, c.strategy, c.luck, c.live)
			must(old.Append(ctx, "g", bet{N: 4}))
			path := dbfile.Copied(t, old.DB().Path())
			for start := range 2 { // The first write ends the consent.
				games := dbtest.OpenKind(t, path, sp.Options{Logger: slog.New(slog.DiscardHandler)}, cofferKind(c.strategy, c.live))
				if start == 0 && c.strategy == sp.EventSourced && c.luck != 0 {
					// No snapshot precedes the move of the withdrawn rule, which this release lacks.
					_, err := games.At(ctx, "g", sp.AtSeq(1))
					assert.ErrorIs(t, err, sp.ErrNoPoint)
					assert.ErrorContains(t, games.DB().Rehearse(ctx), "cannot replay the moves of older versions")
				} else {
					requireSound(t, games, "g")
				}
				assert.Equal(t, 7+c.luck, must(games.Load(ctx, "g")).Value.Coins)
				assert.Equal(t, 3+c.luck, must(games.At(ctx, "g", sp.AtSeq(2))).Value.Coins)
				assert.Len(t, dbtest.Records(t, games, "g"), int(must(games.Load(ctx, "g")).Seq))
				assert.Empty(t, must(games.Migrate(ctx, sp.MigrateOptions{})).Failed)
				require.NoError(t, games.DB().Close())
			}
		})
	}
}

func TestHistory_GameStillHasTheRolledBackVersion(t *testing.T) {
	old := minorRolledBack(t, sp.Hybrid, 0, false)
	finish(t, old, "other", bet{})
	db, k := openServed(t, old.DB().Path()), cofferKind(sp.Hybrid, true)
	_, err := sp.Register(db, k)
	require.ErrorContains(t, err, "change From from 1.0.0 to 1.1.0")

	k.Migrations[0].From = sp.V(1, 1, 0)
	assert.Equal(t, 3, must(must(sp.Register(db, k)).Load(t.Context(), "g")).Value.Coins)
}

// Version 1.1 keeps a copy of each remark.
type (
	chat       struct{ Last string }
	echoChat   struct{ Last, Echo string }
	remark     struct{ Text string }
	echoRemark struct{ Text, Echo string }
)

func (e remark) Apply(c *chat, _ sp.Meta) error { c.Last = e.Text; return nil }

func (e echoRemark) Apply(c *echoChat, _ sp.Meta) error {
	c.Last, c.Echo = e.Text, e.Echo
	return nil
}

// The fields that only the rolled-back version has are not shown, so they must not keep the text.
func TestHistory_RedactReachesTheRolledBackFields(t *testing.T) {
	const secret = "my address"
	path, previous := shortPath(t), sp.Kind[chat]{Name: "chat", Events: sp.Events[chat]{"said": remark{}}, Unrecorded: true}
	finish(t, served(t, path, previous), "g", remark{"hello"})
	newer := sp.Kind[echoChat]{Name: "chat", Version: sp.V(1, 1, 0), Events: sp.Events[echoChat]{"said": echoRemark{}}, Unrecorded: true}
	finish(t, served(t, path, newer), "g", echoRemark{secret, secret})
	rollBack(t, path, cli.Kind(previous))
	finish(t, served(t, path, previous), "g", remark{"bye"})

	next := previous
	next.Version, next.Migrations = v2, []sp.Migration{{From: v1, To: v2, Up: unchanged}}
	games := served(t, path, next)
	require.NoError(t, games.Redact(t.Context(), "g", []uint64{2}, func(r *sp.Record[chat]) error {
		r.Event = remark{"removed"}
		return nil
	}))
	require.NoError(t, games.DB().Close())
	out := command(t, 0, []string{"export", path})
	assert.Contains(t, out, `"Echo":"removed"`)
	assert.NotContains(t, out, secret)
}
