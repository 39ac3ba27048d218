//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// A saver has its money of type M in two places, next to a field that is never renamed.
type saver[M any] struct {
	Visits int
	Cash   M
	Banks  []M
}

type (
	inGems  struct{ Gems int }
	inCoins struct {
		Coins int `msgpack:"Coins,alias:Gems"`
		Debt  int `msgpack:",omitempty"`

		// Another field of the same name has another alias.
		Bonus *struct {
			Coins int `msgpack:"Coins,alias:Gold"`
		} `msgpack:",omitempty"`
	}
)

type visited[M any] struct{ Money M }

func (e visited[M]) Apply(s *saver[M], _ savepoint.Meta) error {
	s.Visits++
	s.Cash, s.Banks = e.Money, []M{e.Money}
	return nil
}

func saversOf[M any]() savepoint.Kind[saver[M]] {
	return savepoint.Kind[saver[M]]{Name: "saver", Recorded: true, Events: savepoint.Events[saver[M]]{"visited": visited[M]{}}}
}

const asStoredWarning = "may be wrong or incomplete"

// TestQueryField_Renamed checks that the command warns if a field's former name affects the result,
// and only then.
func TestQueryField_Renamed(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "s.db")
	within(t, path, saversOf[inGems](), func(s *savepoint.Store[saver[inGems]]) {
		must(s.Append(ctx, "a", visited[inGems]{inGems{500}}))
		must(s.Append(ctx, "idle", visited[inGems]{inGems{7}}, savepoint.By("ann")))
	})
	db, kind := openLogged(t, path, true), saversOf[inCoins]()
	s := must(savepoint.Register(db, kind))
	must(s.Append(ctx, "a", visited[inCoins]{inCoins{Coins: 500}}))
	must(s.Append(ctx, "new", visited[inCoins]{inCoins{Coins: 3}}, savepoint.By("ann")))
	must(s.Append(ctx, "new", visited[inCoins]{inCoins{Coins: 4, Debt: 1}}, savepoint.By("bob")))

	output := func(options []cli.Option, field string, flags ...string) string {
		t.Helper()
		code, _, output := ledger(t, options, path, field, flags...)
		require.Zero(t, code, output)
		return output
	}
	affected := []string{"Cash.Coins", "Banks[0].Coins", "Cash", "Banks", "(state)"}
	converted := func(options ...cli.Option) {
		t.Helper()
		want := []string{"a 1 Cash.Coins 0>500", "idle 1 Cash.Coins 0>7", "new 1 Cash.Coins 0>3", "new 2 Cash.Coins 3>4"}
		assert.Equal(t, want, wholeLedger(t, options, path, "Cash.Coins"))
		for _, field := range append(affected, "Cash.Debt") {
			assert.NotContains(t, output(options, field), asStoredWarning, field)
		}
	}
	converted() // through the server
	require.NoError(t, db.Close())
	converted(cli.Kind(kind))

	const warning = "Coins and Gems may be one field.*" + asStoredWarning + ".*Go types"
	for _, field := range append(affected, "Cash.Gems") {
		assert.Regexp(t, warning, output(nil, field), field)
	}
	assert.Regexp(t, warning, output(nil, "Cash.Coins", "-actor", "ann"), "no record has both names, but one is omitted")
	_, logged := runWith(t, nil, "log", path, "a", "-field", "Cash.Coins")
	assert.Regexp(t, warning, logged)
	assert.NotContains(t, output(nil, "Visits"), asStoredWarning)
	assert.NotContains(t, output(nil, "Cash.Coins", "-actor", "bob"), asStoredWarning)
}

// TestQueryField_RenamedBehindNewPointer renames a field in the release that also makes a pointer of
// the struct around it. Neither change needs a migration.
func TestQueryField_RenamedBehindNewPointer(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "s.db")
	within(t, path, saversOf[inGems](), func(s *savepoint.Store[saver[inGems]]) {
		must(s.Append(ctx, "a", visited[inGems]{inGems{500}}))
	})
	within(t, path, saversOf[*inCoins](), func(s *savepoint.Store[saver[*inCoins]]) {
		must(s.Save(ctx, "a", saver[*inCoins]{Cash: &inCoins{Coins: 500}}))
	})
	_, lines, output := ledger(t, nil, path, "Cash.Coins")
	assert.Equal(t, []string{"a 2 Cash.Coins >500"}, lines)
	assert.Contains(t, output, asStoredWarning)
}

// TestQueryField_Revalued has a migration that keeps the name of a field, but changes its unit.
func TestQueryField_Revalued(t *testing.T) {
	for _, to := range []savepoint.Version{v2, savepoint.V(1, 1, 0)} {
		t.Run(to.String(), func(t *testing.T) { testRevalued(t, to) })
	}
}

func testRevalued(t *testing.T, to savepoint.Version) {
	inCents := func(d savepoint.Doc) (savepoint.Doc, error) {
		coins, _ := d["Coins"].(int64)
		d["Coins"] = 100 * coins
		return d, nil
	}
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "t.db")
	played, kept := recordedIf(true, tins), keep.Kind[tin]{Name: "kept", Version: v1}
	play := func(gain, total int) {
		db := must(savepoint.Open(path, nil))
		must(must(savepoint.Register(db, played)).Append(ctx, "a", got{gain}))
		games := must(keep.Register(db, kept))
		game := must(games.LoadOrCreate(ctx, "a", func() *tin { return new(tin) })).Value
		game.Coins = total
		must(games.Save(ctx, "a", game))
		require.NoError(t, db.Close())
	}
	play(5, 5)
	played.Version, played.Migrations = to, []savepoint.Migration{{From: v1, To: to, Up: inCents}}
	kept.Version, kept.Migrations = to, []keep.Migration{{From: v1, To: to, Up: inCents}}
	play(1, 501)

	for _, kind := range []string{played.Name, kept.Name} {
		code, _, output := ledger(t, nil, path, "Coins", "-kind", kind)
		assert.Zero(t, code, output)
		assert.Regexp(t, "versions 1.0.0 and "+to.String()+".*"+asStoredWarning, output, kind)

		_, lines, output := ledger(t, []cli.Option{cli.Kind(played), cli.KeepKind(kept)}, path, "Coins", "-kind", kind)
		assert.Regexp(t, "Coins 500>501", lines)
		assert.NotContains(t, output, asStoredWarning, kind)
	}
}
