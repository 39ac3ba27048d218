//go:build slow

package kinds_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A fieldRelease registers a kind, and returns a function that writes to it.
type fieldRelease func(*testing.T, *savepoint.DB) (write func() error, err error)

// deploy registers the kind, rehearses it and writes to it.
func (r fieldRelease) deploy(t *testing.T, path string, o savepoint.Options) error {
	t.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	write, err := r(t, db)
	if err != nil {
		return err
	}
	if err := db.Rehearse(t.Context()); err != nil {
		return err
	}
	return write()
}

var suggestedLosses = regexp.MustCompile(`SAVEPOINT_ACCEPT_LOSS_OF='(.*)'`)

// deployAccepting is like deploy, but tries again with the setting that a refusal suggests.
func (r fieldRelease) deployAccepting(t *testing.T, path string) error {
	t.Helper()
	err := r.deploy(t, path, savepoint.Options{})
	if m := suggestedLosses.FindStringSubmatch(fmt.Sprint(err)); m != nil {
		return r.deploy(t, path, savepoint.Options{AcceptLossOf: strings.Split(m[1], ",")})
	}
	return err
}

func releaseOfKind[S any](k savepoint.Kind[S]) fieldRelease {
	return func(t *testing.T, db *savepoint.DB) (func() error, error) {
		s, err := savepoint.Register(db, k)
		return func() error { _, err := s.Append(t.Context(), "a", given[S]{}); return err }, err
	}
}

func purseRelease[S any](minor uint16, without ...string) fieldRelease {
	k := givenKind[S](savepoint.V(1, minor, 0))
	for _, field := range without {
		k.Without = append(k.Without, field, "given.To."+field, "given.Was."+field)
	}
	return releaseOfKind(k)
}

type nestedPurses[P any] struct{ Seats map[string][]*P }

func keptRelease[P any](minor uint16, without ...string) fieldRelease {
	return func(t *testing.T, db *savepoint.DB) (func() error, error) {
		s, err := keep.Register(db, keep.Kind[nestedPurses[P]]{Name: "purse", Version: savepoint.V(1, minor, 0), Without: without})
		return func() error {
			_, err := s.Save(t.Context(), savepoint.V(1, minor, 0).String(), new(nestedPurses[P]))
			return err
		}, err
	}
}

// TestRegister_RetiredFields deploys a series of releases, of which only the last may fail.
func TestRegister_RetiredFields(t *testing.T) {
	t.Parallel()
	type (
		both   struct{ Coins, Gold, Silver int }
		hotfix struct{ Gold, Silver, Tin int }
		merged struct{ Gold, Silver, Tin, Copper int }
		back   struct {
			Gold   int `msgpack:"Gold,alias:Coins"`
			Silver int
		}
		series = []fieldRelease
	)
	migrated := func(events ...string) fieldRelease {
		k := givenKind[purse](savepoint.V(1, 2, 0))
		for _, event := range events {
			k.Migrations = append(k.Migrations, savepoint.Migration{From: savepoint.V(1, 1, 0), To: k.Version, Event: event, Up: sameDoc})
		}
		return releaseOfKind(k)
	}
	first, removed := purseRelease[purse](0), purseRelease[silver](1, "Gold")
	purged := func(t *testing.T, db *savepoint.DB) (func() error, error) {
		s, err := savepoint.Register(db, givenKind[silver](savepoint.V(1, 1, 0), "Gold", "given.To.Gold", "given.Was.Gold"))
		return func() error { return s.Purge(t.Context(), "a") }, err
	}
	// forgotten leaves the note as releases of savepoint do that record no writer.
	forgotten := func(t *testing.T, db *savepoint.DB) (func() error, error) {
		_, err := purseRelease[hotfix](0)(t, db)
		return func() error {
			eng := bridge.Of(db).Engine()
			n, _, err := kindnote.Read(t.Context(), eng, "purse")
			require.NoError(t, err)
			n.Shapes[slices.IndexFunc(n.Shapes, func(s kindnote.Shape) bool { return s.Event == "_writer" })].Text = ""
			var pending kindnote.Pending
			require.NoError(t, pending.Add("purse", &n))
			return pending.StoreKind(t.Context(), eng, n.Number)
		}, err
	}
	const gold = "the state: the new field Gold would get the stored values"
	for name, c := range map[string]struct {
		releases series
		want     string
	}{
		"removed":            {series{first, removed, purseRelease[purse](2)}, gold},
		"renamed":            {series{first, purseRelease[aliased](1), purseRelease[both](2)}, gold},
		"in one version":     {series{first, purseRelease[aliased](0), purseRelease[both](0)}, gold},
		"added and removed":  {series{purseRelease[silver](0), first, purseRelease[silver](0, "Gold"), purseRelease[richer](0)}, gold},
		"event":              {series{first, removed, migrated("")}, `event "given": the new field given.To.Gold`},
		"nested":             {series{purseRelease[nestedPurses[purse]](0), purseRelease[nestedPurses[silver]](1, "Seats.Gold"), purseRelease[nestedPurses[purse]](2)}, "new field Seats.Gold"},
		"keep":               {series{keptRelease[purse](0), keptRelease[silver](1, "silver.Gold"), keptRelease[purse](2)}, "new field purse.Gold"},
		"migrated":           {series{first, removed, migrated("", "given")}, ""},
		"renamed back":       {series{first, purseRelease[aliased](1), purseRelease[back](2)}, ""},
		"no machines":        {series{first, removed, purged, purseRelease[purse](2), purseRelease[richer](3)}, ""},
		"removal taken back": {series{first, removed, first, purseRelease[richer](2)}, ""},
		"removed again":      {series{first, removed, first, removed, purseRelease[richer](2)}, gold},
		"roll forward":       {series{first, purseRelease[richer](1), first, purseRelease[hotfix](0), purseRelease[merged](2)}, ""},
		"hotfix, no writer":  {series{first, purseRelease[richer](1), purseRelease[hotfix](0), forgotten, purseRelease[merged](2)}, ""},
		"hotfix retired":     {series{first, purseRelease[richer](1), purseRelease[hotfix](0), purseRelease[richer](1, "Tin"), purseRelease[merged](2)}, "new field Tin"},
		"same, one version":  {series{first, purseRelease[richer](0), first, purseRelease[hotfix](0), purseRelease[merged](0)}, ""},

		// Unless a release may be a rollback, it is not offered to accept a loss.
		"new loss": {series{first, purseRelease[coins](1)}, `list "Gold" in Kind.Without`},
	} {
		t.Run(name, func(t *testing.T) {
			long.OneIn(t, 4)
			path := filepath.Join(t.TempDir(), "games.db")
			for i, r := range c.releases {
				err := r.deployAccepting(t, path)
				if i == len(c.releases)-1 && c.want != "" {
					require.ErrorContains(t, err, c.want)
				} else {
					require.NoError(t, err, "release %d", i)
				}
			}
		})
	}
}

// A release that has written without a field is told the setting that it needs for that.
func TestRegister_RanWithoutAField(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, purseRelease[purse](0).deploy(t, path, savepoint.Options{}))
	lost := []string{"purse:Gold", "purse:given.To.Gold", "purse:given.Was.Gold"}
	require.NoError(t, purseRelease[silver](1).deploy(t, path, savepoint.Options{AcceptLossOf: lost}))
	err := purseRelease[silver](1).deploy(t, path, savepoint.Options{})
	assert.ErrorContains(t, err, "SAVEPOINT_ACCEPT_LOSS_OF='"+strings.Join(lost, ",")+"'")
}

func TestRegister_AcceptLossOf(t *testing.T) {
	const variable = "SAVEPOINT_ACCEPT_LOSS_OF"
	for name, c := range map[string]struct{ older, newer, mistaken fieldRelease }{
		"same version":  {purseRelease[purse](0), purseRelease[richer](0), purseRelease[coins](3)},
		"minor version": {purseRelease[purse](0), purseRelease[richer](1), purseRelease[coins](3)},
		"no new field":  {purseRelease[purse](0), purseRelease[purse](1), purseRelease[coins](3)},
		"keep":          {keptRelease[purse](1), keptRelease[richer](2), keptRelease[coins](3)},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "games.db")
			t.Setenv(variable, "other:Copper, other:pair[int,bool].x")
			if name != "keep" { // It would save the same ID twice.
				require.NoError(t, c.older.deploy(t, path, savepoint.Options{}))
			}
			require.NoError(t, c.newer.deploy(t, path, savepoint.Options{}))
			err := c.older.deploy(t, path, savepoint.Options{})
			require.ErrorContains(t, err, variable+"='other:Copper,other:pair[int,bool].x,purse:")
			t.Setenv(variable, suggestedLosses.FindStringSubmatch(err.Error())[1])
			require.NoError(t, c.older.deploy(t, path, savepoint.Options{}))

			err = c.mistaken.deploy(t, path, savepoint.Options{})
			assert.ErrorAs(t, err, new(*savepoint.KindError), "only the named losses are accepted")
			assert.ErrorContains(t, err, "Gold")
		})
	}
	t.Setenv(variable, "true")
	_, err := savepoint.Open(savepoint.Memory, nil)
	dbtest.AssertError(t, err, nil, variable, "cards:Silver")
}
