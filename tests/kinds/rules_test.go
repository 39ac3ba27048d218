package kinds_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// newRule is the release in which a hit counts twice.
func newRule(k *rallyKind) {
	hitsTwice(k)
	k.Version = savepoint.V(1, 1, 0)
}

// rallyHitByVersion counts twice from version 1.1 on.
type rallyHitByVersion rallyHit

func (e rallyHitByVersion) Apply(s *rally, m savepoint.Meta) error {
	if m.Version.Compare(savepoint.V(1, 1, 0)) < 0 {
		return rallyHit(e).Apply(s, m)
	}
	return rallyHitTwice(e).Apply(s, m)
}

// branchedRule is like newRule, but keeps the old rule for old moves.
func branchedRule(k *rallyKind) {
	k.Version, k.Events["hit"] = savepoint.V(1, 1, 0), rallyHitByVersion{}
}

// A club is a running release of the kind rally.
type club struct {
	*savepoint.Store[rally]
	t    *testing.T
	kind rallyKind

	mu  sync.Mutex
	log strings.Builder
}

func openClub(t *testing.T, path string, o savepoint.Options, changes ...func(*rallyKind)) *club {
	t.Helper()
	c := &club{t: t, kind: newRallyKind(changes...)}
	o.Logger, o.Health.WriteLatency, o.Health.DiskFree = c.logger(), -1, -1
	c.Store = dbtest.OpenKind(t, path, o, c.kind)
	return c
}

func (c *club) logger() *slog.Logger { return slog.New(slog.NewTextHandler(c, nil)) }

func (c *club) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(b)
}

// logged stops the release, because the log is written in the background, and returns its log.
func (c *club) logged() string {
	c.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.String()
}

// hit plays one move for each of the points, by the release's own rule.
func (c *club) hit(id string, points ...int) {
	c.t.Helper()
	for _, n := range points {
		var e savepoint.Event[rally] = rallyHit{N: n}
		switch c.kind.Events["hit"].(type) {
		case rallyHitTwice:
			e = rallyHitTwice{N: n}
		case rallyHitByVersion:
			e = rallyHitByVersion{N: n}
		}
		dbtest.AppendAll(c.t, c.Store, id, e)
	}
}

func (c *club) stop() {
	c.t.Helper()
	require.NoError(c.t, c.DB().Close())
}

func (c *club) points(id string) int {
	c.t.Helper()
	return dbtest.Load(c.t, c.Store, id).Value.Points
}

// hasSnapshot reports whether the latest record of a game has a snapshot. It does not load the game.
func (c *club) hasSnapshot(id string) bool {
	c.t.Helper()
	records := dbtest.Records(c.t, c.Store, id)
	_, err := c.At(c.t.Context(), id, savepoint.AtSnapshot(records[len(records)-1].Seq))
	return err == nil
}

// extract returns the copy of the games in play that a new release rehearses on.
func (c *club) extract() string {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "extract.db")
	require.NoError(c.t, bridge.Of(c.DB()).Extract(c.t.Context(), path))
	return path
}

func rehearseClub(t *testing.T, path string, changes ...func(*rallyKind)) (rep findings.Report, err error) {
	t.Helper()
	c := openClub(t, path, savepoint.Options{ReadOnly: true}, changes...)
	defer c.stop()
	err = bridge.Of(c.DB()).Rehearse(t.Context(), &rep)
	return rep, err
}

var oneInCache = savepoint.Options{Cache: savepoint.CacheOptions{Machines: 1}}

func TestRules_WhatWasPlayedStays(t *testing.T) {
	for name, cache := range caches {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
				path := dbtest.NewPath(t)
				c := openClub(t, path, savepoint.Options{Cache: cache})
				c.hit("finished", 60, 40)
				c.hit("applauded", 100, 1, 1) // It has moves after its result.
				c.hit("read again", 1, 2)
				c.hit("idle", 1, 2, 3)
				c.hit("active", 4)
				c.points("read again")
				c.stop()

				c = openClub(t, path, savepoint.Options{}, newRule)
				c.hit("active", 5)
				time.Sleep(30 * time.Minute) // for the background verification
				for id, want := range map[string]int{"finished": 100, "applauded": 102, "read again": 3, "idle": 6, "active": 14} {
					assert.Equal(t, want, c.points(id), id)
					dbtest.Verified(t, c.Store, id)
				}
				assert.Empty(t, c.DB().Health().Reasons)
				assert.NotContains(t, c.logged(), "level=WARN")
				assert.NotContains(t, c.logged(), "level=ERROR")
			})
		})
	}
}

func TestRules_OnlyAMinorVersionDeclaresAChange(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), oneInCache)
	for i := range 5 {
		c.hit(fmt.Sprint("g", i), i+1, 1)
	}
	c.hit("unaffected", 0)
	sources := map[string]string{"extract": c.extract(), "file": c.DB().Path()}
	c.stop()
	for name, path := range sources {
		t.Run(name, func(t *testing.T) {
			_, err := rehearseClub(t, path, newRule)
			dbtest.AssertError(t, err, savepoint.ErrProgram, "1 problem", "in 5 of 6 machines", `version 1.0.0 in "g0" (record 2: Points)`)
			rep, err := rehearseClub(t, path, newRule, givesUp)
			require.NoError(t, err)
			assert.True(t, rep.NewRules)

			rep, err = rehearseClub(t, path, branchedRule)
			require.NoError(t, err)
			assert.Empty(t, rep.Warnings)
			assert.False(t, rep.NewRules)

			_, err = rehearseClub(t, path, hitsTwice)
			dbtest.AssertError(t, err, savepoint.ErrProgram, "5 problems", "raise the minor version")
			_, err = rehearseClub(t, path, hitsTwice, func(k *rallyKind) { k.Version = savepoint.V(1, 0, 1) })
			dbtest.AssertError(t, err, savepoint.ErrProgram, "5 problems")
			_, err = rehearseClub(t, path, newRule, func(k *rallyKind) {
				k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: unchangedDoc}}
			})
			dbtest.AssertError(t, err, savepoint.ErrProgram, "5 problems")
		})
	}
}

func unchangedDoc(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }

func TestRules_TheRefusalNamesTheLatestVersionThatIsLost(t *testing.T) {
	path := dbtest.NewPath(t)
	c := openClub(t, path, savepoint.Options{})
	c.hit("old", 1, 1)
	c.stop()
	c = openClub(t, path, savepoint.Options{}, branchedRule)
	c.hit("new", 1, 1)
	c.stop()

	rep, err := rehearseClub(t, path, newRule, givesUp, minorVersion(2))
	require.NoError(t, err)
	assert.False(t, rep.NewRules, "the running release has the same rule")

	rep, err = rehearseClub(t, path, minorVersion(2))
	dbtest.AssertError(t, err, savepoint.ErrProgram, "1 of 2 machines", `version 1.1.0 in "new"`, "savepoint.V(1, 2, 0)")
	assert.True(t, rep.NewRules)
}

func TestRules_KindsWithoutSnapshotsAtCloseNeedTheBranch(t *testing.T) {
	for name, change := range map[string]func(*rallyKind){
		"EventSourced": func(k *rallyKind) { k.Strategy = savepoint.EventSourced },
		"OnClose: Off": func(k *rallyKind) { k.Snapshot.OnClose = savepoint.Off },
	} {
		t.Run(name, func(t *testing.T) {
			c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, change)
			c.hit("g", 1, 2)
			extract := c.extract()
			_, err := rehearseClub(t, extract, change, newRule)
			dbtest.AssertError(t, err, savepoint.ErrProgram, "EventSourced, OnClose: Off or Options.Shared", "Meta.Version")
			_, err = rehearseClub(t, extract, change, branchedRule)
			assert.NoError(t, err)
		})
	}
}

// Close stores no snapshot of a game that it has yet to migrate, so the rehearsal cannot count on one.
func TestRules_TheRehearsalKnowsWhatCloseSkips(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("unmigrated", 1, 2)
	c = openClub(t, dbfile.Copied(t, c.DB().Path()), savepoint.Options{}, rallyMigration(unchangedDoc))
	c.hit("migrated", 1, 2)
	third := func(k *rallyKind) {
		rallyMigration(unchangedDoc)(k)
		hitsTwice(k)
		k.Version = savepoint.V(2, 1, 0)
		givesUp(k)
	}
	_, err := rehearseClub(t, c.extract(), third)
	dbtest.AssertError(t, err, savepoint.ErrProgram, "1 problem", `"unmigrated"`, "run migrate")

	dbtest.Must(t)(c.Migrate(t.Context(), savepoint.MigrateOptions{}))
	_, err = rehearseClub(t, c.extract(), third)
	require.NoError(t, err)
	c.stop()
	c = openClub(t, c.DB().Path(), savepoint.Options{}, third)
	assert.Equal(t, []int{3, 3}, []int{c.points("unmigrated"), c.points("migrated")})
}

func minorVersion(n uint16) func(*rallyKind) {
	return func(k *rallyKind) { k.Version = savepoint.V(1, n, 0) }
}
