//go:build slow

package rollback_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

func TestMessages_SettingOnlyIfItHelps(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		for _, newMove := range []bool{false, true} {
			games, path := played(t, version)
			must(games.Append(t.Context(), "h", richBet{}))
			if !newMove {
				require.NoError(t, games.Purge(t.Context(), "g"))
			}
			require.NoError(t, games.DB().Close())
			_, err := sp.Register(openServed(t, path), potKind(sp.Hybrid))
			require.ErrorContains(t, err, `run "rollback <file.db>"`)
			assert.Equal(t, !newMove, strings.Contains(strings.ToLower(err.Error()), "accept"), err)
		}
	}
}

func TestMessages_MigrateAbandons(t *testing.T) {
	for _, version := range long.Pick([]sp.Version{v2}, []sp.Version{v1, sp.V(1, 1, 0), v2}) {
		games, path := played(t, version)
		previous, newer := cli.Kind(potKind(sp.Hybrid)), cli.Kind(jackpotKind(sp.Hybrid, version))
		migrate := func(flag string, k cli.Option) string { return command(t, 0, []string{"migrate", path, flag}, k) }
		for _, closed := range []bool{false, true} {
			rollBack(t, path, previous)
			if closed {
				require.NoError(t, games.DB().Close())
				assert.NotContains(t, migrate("-dry-run", previous), "abandon")
			}
			assert.Contains(t, migrate("-dry-run", newer), `a rollback of kind "pot" is pending`)
			assert.Contains(t, migrate("-yes", newer), `the rollback of kind "pot" is abandoned`)
			assert.NotContains(t, migrate("-yes", newer), "abandon")
		}
	}
}

func TestMessages_RegisteredTypeIsNoField(t *testing.T) {
	type (
		oldDeck struct{ Cards []oldCard }
		newDeck struct{ Cards []newCard }
	)
	path, deck, hand := shortPath(t), sp.Kind[oldDeck]{Name: "deck"}, keep.Kind[oldHand]{Name: "hand"}
	decks := served(t, path, sp.Kind[newDeck]{Name: "deck"})
	must(decks.Save(t.Context(), "g", newDeck{}))
	must(must(keep.Register(decks.DB(), keep.Kind[newHand]{Name: "hand"})).Save(t.Context(), "g", &newHand{cards: []newCard{joker{}}}))
	rollBack(t, path, cli.Kind(deck), cli.KeepKind(hand))
	require.NoError(t, decks.DB().Close())

	var log strings.Builder
	db := must(sp.Open(path, &sp.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}))
	must(sp.Register(db, deck))
	must(keep.Register(db, hand))
	require.NoError(t, db.Close())
	assert.Regexp(t, `lacks a registered type.* kind=deck name=\(joker\)`, log.String())
	assert.Regexp(t, `lacks a registered type.* kind=hand name=joker`, log.String())
	assert.Regexp(t, `lacks a stored field.* kind=hand field=oldHand.bonus`, log.String())
}

func TestMessages_RenameWithDown(t *testing.T) {
	type renamed struct {
		Stage string
		Coins int
	}
	path := shortPath(t)
	games := served(t, path, sp.Kind[renamed]{Name: "pot", Version: v2, Migrations: []sp.Migration{{From: v1, To: v2,
		Up:   sp.StructMigration(func(p pot) (renamed, error) { return renamed{p.Stage, p.Chips}, nil }),
		Down: sp.StructMigration(func(r renamed) (pot, error) { return pot{r.Stage, r.Coins}, nil })}}})
	must(games.Save(t.Context(), "g", renamed{Coins: 3}))
	out := rollBack(t, path, cli.Kind(sp.Kind[pot]{Name: "pot"}))
	assert.Contains(t, out, "no field for Coins. Values that it renames or moves are kept.")
	assert.NotContains(t, out, "Down drops")
}
