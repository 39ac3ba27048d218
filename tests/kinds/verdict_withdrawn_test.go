package kinds_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// rallyHitCorrected counts three times from version 1.1 on.
type rallyHitCorrected rallyHit

func (e rallyHitCorrected) Apply(s *rally, m savepoint.Meta) error {
	if m.Version.Compare(savepoint.V(1, 1, 0)) >= 0 {
		e.N *= 3
	}
	return rallyHit(e).Apply(s, m)
}

func correctedRule(k *rallyKind) {
	k.Version, k.Events["hit"] = savepoint.V(1, 1, 0), rallyHitCorrected{}
}

// runRollback runs the command rollback of a previous release against c.
func (c *club) runRollback(previous ...func(*rallyKind)) {
	c.t.Helper()
	var out strings.Builder
	args := []string{"rollback", c.DB().Path(), "-yes"}
	require.Zero(c.t, cli.Run(c.t.Context(), args, strings.NewReader(""), &out, &out, cli.Kind(newRallyKind(previous...))), out.String())
}

// afterRollback plays with the first release, then with a faulty one, and rolls that back. It
// returns the first release, which runs again. base applies to both.
func afterRollback(t *testing.T, base, faulty func(*rallyKind), last int) *club {
	t.Helper()
	path := dbtest.NewPath(t)
	c := openClub(t, path, savepoint.Options{}, base)
	c.hit("before", 1, 2)
	c.stop()
	db := dbtest.Open(t, path, &savepoint.Options{Admin: true})
	bridge.Of(db).AcceptRules()
	c = &club{t: t, kind: newRallyKind(base, faulty)}
	c.Store = dbtest.Succeeds[*savepoint.Store[rally]](t)(savepoint.Register(db, c.kind))
	c.hit("during", 1, 2, last)
	c.runRollback(base)
	c.stop()
	return openClub(t, path, savepoint.Options{}, base)
}

// verdicts stops c, and returns the results of a start, and of rehearsals on its file and extract.
func (c *club) verdicts() func(changes ...func(*rallyKind)) []error {
	extract, file := c.extract(), c.DB().Path()
	c.stop()
	return func(changes ...func(*rallyKind)) []error {
		changes = append(changes, anotherBuild)
		_, ofFile := rehearseClub(c.t, file, changes...)
		_, ofExtract := rehearseClub(c.t, extract, changes...)
		return []error{startError(c.t, file, changes...), ofFile, ofExtract}
	}
}

func sameKind(*rallyKind) {}

func TestVerdict_AWithdrawnVersionKeepsItsRule(t *testing.T) {
	for name, size := range map[string]struct{ last, laterGames int }{
		"in play, no write since": {3, 0}, "in play": {3, 1}, "finished": {50, 1}, "finished long ago": {50, 600},
	} {
		t.Run(name, func(t *testing.T) {
			c := afterRollback(t, sameKind, branchedRule, size.last)
			for i := range size.laterGames {
				c.Go(t.Context(), fmt.Sprint("after", i), rallyHit{N: 100})
			}
			if size.laterGames > 0 {
				c.hit("before", 1)
			}
			of := c.verdicts()
			for _, refused := range [][]error{of(correctedRule), of(correctedRule, givesUp)} {
				for _, err := range refused {
					dbtest.AssertError(t, err, nil, "rolled back", `"during"`, "raise Kind.Version to 1.2.0", "Meta.Version", "Kind.ReplaysFrom: savepoint.V(1, 2, 0)")
				}
			}
			for name, accepted := range map[string][]error{
				"the previous release": of(),
				"the withdrawn rule":   of(branchedRule),
				"a branch":             of(branchedRule, minorVersion(2)),
				"given up":             of(correctedRule, minorVersion(2), givesUp),
			} {
				assert.Equal(t, make([]error, 3), accepted, name)
			}
		})
	}
}

func TestVerdict_MigrateWithdrawsAVersionToo(t *testing.T) {
	v1 := savepoint.V(1, 0, 0)
	migrated := func(to savepoint.Version) func(*rallyKind) {
		return func(k *rallyKind) {
			same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
			k.Version, k.Migrations = to, []savepoint.Migration{{From: v1, To: to, Up: same, Down: same}}
		}
	}
	for _, withdrawn := range []savepoint.Version{savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)} {
		for _, last := range []int{3, 50} {
			t.Run(fmt.Sprintf("%v, finished=%t", withdrawn, last == 50), func(t *testing.T) {
				path := dbtest.NewPath(t)
				c := openClub(t, path, savepoint.Options{})
				c.hit("before", 1, 2)
				c.stop()
				c = openClub(t, path, savepoint.Options{}, branchedRule, migrated(withdrawn))
				c.hit("during", 1, 2, last)
				dbtest.Must(t)(c.Migrate(t.Context(), savepoint.MigrateOptions{To: v1}))
				c.stop()
				c = openClub(t, path, savepoint.Options{})
				c.hit("before", 1)

				of := c.verdicts()
				for _, err := range of(correctedRule, migrated(withdrawn)) {
					dbtest.AssertError(t, err, nil, "rolled back", `"during"`, "raise Kind.Version")
				}
				next := func(k *rallyKind) { k.Version.Minor++ }
				for name, accepted := range map[string][]error{
					"the previous release": of(),
					"the withdrawn rule":   of(branchedRule, migrated(withdrawn)),
					"given up":             of(correctedRule, migrated(withdrawn), next, givesUp),
				} {
					assert.Equal(t, make([]error, 3), accepted, name)
				}
			})
		}
	}
}

// Only another rule needs another version. A corrected Up does not, and neither does a new build of
// the previous release.
func TestVerdict_MigrateWithdrawsOnlyTheRule(t *testing.T) {
	v1, v2 := savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)
	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	resets := func(savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{}, nil }
	migrated := func(up func(savepoint.Doc) (savepoint.Doc, error)) func(*rallyKind) {
		return func(k *rallyKind) {
			k.Version, k.Migrations = v2, []savepoint.Migration{{From: v1, To: v2, Up: up, Down: same}}
		}
	}
	for _, restore := range []bool{false, true} {
		for _, last := range []int{3, 50} {
			t.Run(fmt.Sprintf("restore=%t, finished=%t", restore, last == 50), func(t *testing.T) {
				path := dbtest.NewPath(t)
				c := openClub(t, path, savepoint.Options{}, branchedRule)
				c.hit("g", 1, 2)
				c.stop()
				c = openClub(t, path, savepoint.Options{}, branchedRule, migrated(resets))
				c.hit("g", 1, 2, last)
				dbtest.Must(t)(c.Migrate(t.Context(), savepoint.MigrateOptions{To: v1, Restore: restore, TakeBack: restore}))
				for _, started := range []bool{false, true} {
					of := c.verdicts()
					assert.Equal(t, make([]error, 3), of(branchedRule), "the previous release, started=%t", started)
					if started {
						assert.Equal(t, make([]error, 3), of(branchedRule, migrated(same)), "a corrected Up")
					} else {
						c = openClub(t, path, savepoint.Options{}, branchedRule)
					}
				}
			})
		}
	}
}

func TestVerdict_ARollbackWithdrawsEveryVersionThatItSkips(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, branchedRule)
	c.hit("g", 1, 2)
	c.stop()
	c = openClub(t, c.DB().Path(), savepoint.Options{Admin: true}, branchedRule, minorVersion(2))
	c.hit("h", 1)
	c.runRollback()
	c.stop()
	of := openClub(t, c.DB().Path(), savepoint.Options{}).verdicts()
	for _, err := range of(correctedRule) {
		assert.ErrorContains(t, err, "version 1.1.0, which was rolled back")
	}
	assert.Equal(t, make([]error, 3), of(branchedRule))
}

func TestVerdict_AWithdrawnVersionMayReturn(t *testing.T) {
	t.Run("as the previous release", func(t *testing.T) {
		c := afterRollback(t, sameKind, hitsTwice, 3)
		c.hit("during", 1)
		assert.Equal(t, make([]error, 3), c.verdicts()())
	})
	t.Run("as the previous release, before its first write", func(t *testing.T) {
		assert.Equal(t, make([]error, 3), afterRollback(t, sameKind, hitsTwice, 3).verdicts()())
	})
	t.Run("with recorded moves", func(t *testing.T) {
		c := afterRollback(t, recordsMoves, branchedRule, 3)
		c.hit("during", 1)
		assert.Equal(t, make([]error, 3), c.verdicts()(recordsMoves, correctedRule))
	})
	t.Run("at a restart", func(t *testing.T) {
		c := afterRollback(t, sameKind, branchedRule, 3)
		c.stop()
		db := dbtest.Open(t, c.DB().Path(), nil)
		bridge.Of(db).AcceptRules()
		dbtest.Must(t)(savepoint.Register(db, newRallyKind(correctedRule)))
		assert.NoError(t, startError(t, dbfile.Copied(t, db.Path()), correctedRule))
	})
}

func TestVerdict_ARefusalNamesFurtherGamesBriefly(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	for i := range 14 {
		c.hit(fmt.Sprintf("g%02d", i), 1)
	}
	_, err := rehearseClub(t, c.extract(), hitsTwice)
	dbtest.AssertError(t, err, savepoint.ErrProgram, "14 problems", `rally "g00": `, `the same remedy applies to rally "g01", rally "g02"`, `rally "g10" and 3 more`)
	assert.Equal(t, 1, strings.Count(err.Error(), "a replay differs"))
	assert.Equal(t, 1, strings.Count(err.Error(), "what to do"))
}

func TestVerdict_AKillDuringARollbackAsksForTheNewerRelease(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{Admin: true}, branchedRule)
	c.hit("g", 1)
	c.runRollback()
	c.hit("g", 2)
	err := startError(t, dbfile.Copied(t, c.DB().Path()))
	dbtest.AssertError(t, err, savepoint.ErrNewer, "to roll back, start the newer release", "even if you have run it before",
		"can change results", "SAVEPOINT_ACCEPT_LOSS_OF='rally:'")
	assert.NotContains(t, err.Error(), "field")
}
