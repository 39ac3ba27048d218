//go:build slow

package kinds_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// crashedClub returns the file of a server that was killed. The games whose IDs start with "busy"
// have no digest of their latest state.
func crashedClub(t *testing.T) string {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("playing", 1, 2)
	c.hit("applauded", 100, 1)
	dbtest.OverBudget(c.DB(), "rally")
	c.hit("busy playing", 1, 2)
	c.hit("busy applauded", 100, 1)
	defer c.stop()
	return dbfile.Copied(t, c.DB().Path())
}

func TestRules_AfterACrashThePreviousReleaseRunsFirst(t *testing.T) {
	path := crashedClub(t)
	_, err := rehearseClub(t, path, newRule)
	dbtest.AssertError(t, err, savepoint.ErrProgram, `"playing"`, "start it and stop it cleanly")

	c := openClub(t, path, savepoint.Options{})
	c.stop()
	assert.Regexp(t, `WARN.*replays that no digest confirms.* machines=1 first="\[busy playing\]"`, c.logged())
	_, err = rehearseClub(t, path, newRule, givesUp)
	dbtest.AssertError(t, err, savepoint.ErrProgram, "1 problem", `"busy applauded"`)

	c = openClub(t, path, savepoint.Options{}, newRule)
	for id, want := range map[string]int{"playing": 3, "applauded": 101, "busy playing": 3} {
		assert.Equal(t, want, c.points(id), id)
	}
	assert.False(t, c.hasSnapshot("busy applauded"), "nothing confirms this result")
}

// Without a digest, only the other games can show that a rule has changed.
func TestRules_TheRehearsalReportsMovesThatItCannotCompare(t *testing.T) {
	for _, witness := range []bool{false, true} {
		c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
		if witness {
			c.hit("witness", 1)
			dbtest.Must(t)(c.Snapshot(t.Context(), "witness"))
		}
		dbtest.OverBudget(c.DB(), "rally")
		c.hit("busy", 1, 2)
		rep, err := rehearseClub(t, dbfile.Copied(t, c.DB().Path()), newRule)
		if !witness {
			require.NoError(t, err)
			require.Len(t, rep.Warnings, 1)
			err = rep.Warnings[0].Err
		}
		dbtest.AssertError(t, err, nil, `the last moves of 1 machine, such as "busy"`, "start it and stop it cleanly")
	}
}

func TestRules_ANewReleaseReportsWhatACrashHasLeft(t *testing.T) {
	path := crashedClub(t)
	c := openClub(t, path, savepoint.Options{NoRecoverAll: true}, newRule)
	c.hit("new", 1)
	c.stop()
	assert.Regexp(t, `WARN.*machines lack a snapshot.*run rollback.* machines=4 unchanged=0`, c.logged())
	for _, id := range []string{"playing", "applauded"} {
		assert.Regexp(t, `ERROR.*id=`+id+` .*run rollback with the previous binary.*deploy this release again`, c.logged())
	}

	c = openClub(t, path, savepoint.Options{ReadOnly: true}, newRule)
	for _, id := range []string{"playing", "applauded", "busy playing", "busy applauded"} {
		assert.False(t, c.hasSnapshot(id), "the new rule was stored in %q", id)
	}
}

func TestRules_AnUndeclaredChangeIsNotStored(t *testing.T) {
	path := crashedClub(t)
	openClub(t, path, savepoint.Options{}, hitsTwice).stop()
	c := openClub(t, path, savepoint.Options{})
	assert.Equal(t, []int{3, 101}, []int{c.points("playing"), c.points("applauded")})
}

func TestRules_AReleaseThatHasNotWrittenStoresNothing(t *testing.T) {
	path := crashedClub(t)
	c := openClub(t, path, savepoint.Options{}, branchedRule)
	_, err := rehearseClub(t, c.extract(), newRule, func(k *rallyKind) { k.Version = savepoint.V(1, 2, 0) })
	dbtest.AssertError(t, err, savepoint.ErrProgram, "will store no snapshot")
	c.stop()

	c = openClub(t, path, savepoint.Options{}, branchedRule)
	assert.False(t, c.hasSnapshot("playing"))
	c.hit("new", 1)
	c.stop()
	c = openClub(t, path, savepoint.Options{ReadOnly: true}, branchedRule)
	assert.True(t, c.hasSnapshot("playing"))
	assert.False(t, c.hasSnapshot("busy playing"), "another version has played it, and nothing confirms the replay")
}

func TestRules_EarlierRunsAreCoveredInTheBackground(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		// The background check starts at the same time, and a game that it is reading is not evicted.
		c := openClub(t, crashedClub(t), savepoint.Options{NoVerify: true})
		c.hit("new", 1)
		time.Sleep(2 * time.Minute)
		cache := dbtest.CacheStats(c.DB())
		assert.EqualValues(t, 1, cache.Live+cache.Encoded, "the players' games keep the cache")
		assert.True(t, c.hasSnapshot("playing"))
		assert.True(t, c.hasSnapshot("applauded"))
		assert.False(t, c.hasSnapshot("new"))
	})
}

// A large kind remembers how far it has got, but not past a game that only the previous release can
// store.
func TestRules_ALargeKindFindsWhatAnotherReleaseHasLeft(t *testing.T) {
	eng := faulty.NewMemory(faulty.KeepOpen())
	open := func(changes ...func(*rallyKind)) *club {
		c := &club{t: t, kind: newRallyKind(changes...)}
		db := dbtest.Open(t, "", &savepoint.Options{Engine: eng, Logger: c.logger()})
		bridge.Of(db).SetLargeKind(2)
		c.Store = dbtest.Succeeds[*savepoint.Store[rally]](t)(savepoint.Register(db, c.kind))
		return c
	}
	c := open(func(k *rallyKind) { k.Snapshot.OnClose = savepoint.Off })
	c.hit("applauded", 100, 1)
	for i := range 20 {
		c.hit(fmt.Sprint("finished", i), 100)
	}
	c.stop()
	open(hitsTwice).stop()
	open().stop()
	c = open(newRule)
	assert.Equal(t, 101, c.points("applauded"))
	c.stop()

	note, err := eng.Note(t.Context(), "tails/rally")
	require.NoError(t, err)
	assert.NotEmpty(t, note)
}

func TestRules_CloseReplacesADeletedSnapshot(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		path := dbtest.NewPath(t)
		c := openClub(t, path, savepoint.Options{})
		c.hit("g", 1, 2)
		c.stop()
		c = openClub(t, path, savepoint.Options{})
		time.Sleep(2 * time.Minute)
		dbtest.Must(t)(c.DeleteSnapshot(ctx, "g", 2))
		c.stop()
		assert.Equal(t, 3, openClub(t, path, savepoint.Options{}, newRule).points("g"))
	})
}

func TestRules_AFullDiskCancelsOnlyAHandoverWithNewRules(t *testing.T) {
	for name, cache := range caches {
		t.Run(name, func(t *testing.T) {
			eng := faulty.NewMemory(faulty.KeepOpen())
			c := openClub(t, "", savepoint.Options{Engine: eng, Cache: cache})
			c.hit("g", 1, 2)
			full := faulty.RejectAllSteps(savepoint.ErrDiskFull)
			heal := eng.Inject(full)
			var canceled error
			leaving := succession.Leaving{NewRules: true, Canceled: func(why error) { canceled = why }, LastCall: func() error {
				c.hit("g", 3)
				eng.Inject(full)
				return nil
			}}
			err := c.DB().Shutdown(succession.WithLeaving(t.Context(), leaving))
			dbtest.AssertError(t, err, succession.ErrUnstored)
			assert.ErrorIs(t, err, savepoint.ErrDiskFull)
			assert.NoError(t, canceled)

			heal() // The database is still open. Now the disk fills up at the last moment.
			err = c.DB().Shutdown(succession.WithLeaving(t.Context(), leaving))
			assert.ErrorIs(t, err, savepoint.ErrDiskFull)
			assert.ErrorIs(t, canceled, succession.ErrUnstored)
		})
	}
	t.Run("the same rules", func(t *testing.T) {
		eng := faulty.NewMemory(faulty.KeepOpen())
		c := openClub(t, "", savepoint.Options{Engine: eng, Cache: caches["off"]})
		c.hit("g", 1, 2)
		eng.Inject(faulty.RejectAllSteps(savepoint.ErrDiskFull))
		err := c.DB().Shutdown(succession.WithLeaving(t.Context(), succession.Leaving{}))
		assert.ErrorIs(t, err, savepoint.ErrDiskFull)
		assert.NotErrorIs(t, err, succession.ErrUnstored)
		assert.Contains(t, c.logged(), "some machines got no snapshot at shutdown")
	})
}

func TestRules_ShutdownLeavesTimeToClose(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var closed atomic.Bool
		eng := faulty.NewMemory(faulty.Fault{Close: func() error { closed.Store(true); return nil }})
		c := openClub(t, "", savepoint.Options{Engine: eng, Cache: oneInCache.Cache})
		for i := range 100 {
			c.hit(fmt.Sprint("g", i), 1)
		}
		eng.Inject(faulty.AfterLoad(func(string, engine.LoadRange) { time.Sleep(time.Second) }))
		ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
		defer cancel()
		began := time.Now()
		require.NoError(t, c.DB().Shutdown(ctx))
		assert.True(t, closed.Load())
		assert.Less(t, time.Since(began), 35*time.Second, "the backup needs up to 5 seconds")
		assert.Equal(t, 1, strings.Count(c.logged(), "some machines got no snapshot at shutdown"), c.logged())
	})
}

// A move that fails makes the machine load again, after which it no longer knows of the earlier ones.
func TestRules_AFailedMoveDoesNotCostTheSnapshot(t *testing.T) {
	eng := faulty.NewMemory(faulty.KeepOpen())
	c := openClub(t, "", savepoint.Options{Engine: eng})
	c.hit("g", 1, 2)
	heal := eng.Inject(faulty.RejectAllSteps(savepoint.ErrDiskFull))
	_, err := c.Append(t.Context(), "g", rallyHit{N: 4})
	require.True(t, errors.Is(err, savepoint.ErrDiskFull), err)
	heal()
	c.stop()
	assert.Equal(t, 3, openClub(t, "", savepoint.Options{Engine: eng}, newRule).points("g"))
}

// fickleKeys is a key store that can be down.
type fickleKeys struct {
	keystore.Store
	down atomic.Bool
}

func (k *fickleKeys) Get(ctx context.Context, name string) ([]byte, error) {
	if k.down.Load() {
		return nil, errors.New("the key store is down")
	}
	return k.Store.Get(ctx, name)
}

func erasable(k *rallyKind) { k.Erasable = true }

// The outage ends long before Close.
func TestRules_AKeyStoreOutageDuringTheCoverIsRetried(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		keys := &fickleKeys{Store: keystore.Dir(t.TempDir())}
		o := savepoint.Options{KeyStore: keys, Engine: faulty.NewMemory(faulty.KeepOpen())}
		c := openClub(t, "", o, erasable, func(k *rallyKind) { k.Snapshot.OnClose = savepoint.Off })
		c.hit("g", 100, 1)
		c.stop()
		keys.down.Store(true)
		c = openClub(t, "", o, erasable)
		time.Sleep(70 * time.Second)
		keys.down.Store(false)
		time.Sleep(3 * time.Hour)
		c.stop()
		assert.Equal(t, 101, openClub(t, "", o, erasable, newRule).points("g"))
	})
}

func TestRules_ADeletedSnapshotIsReplacedWhateverTheSize(t *testing.T) {
	for _, large := range []bool{false, true} {
		t.Run(fmt.Sprint("large=", large), func(t *testing.T) {
			path := dbtest.NewPath(t)
			open := func(path string, changes ...func(*rallyKind)) *club {
				c := &club{t: t, kind: newRallyKind(changes...)}
				db := dbtest.Open(t, path, &savepoint.Options{Logger: c.logger()})
				if large {
					bridge.Of(db).SetLargeKind(2)
				}
				c.Store = dbtest.Succeeds[*savepoint.Store[rally]](t)(savepoint.Register(db, c.kind))
				return c
			}
			c := open(path)
			c.hit("g", 1, 2)
			for i := range 20 {
				c.hit(fmt.Sprint("finished", i), 100)
			}
			c.stop()
			open(path).stop()
			c = open(path)
			dbtest.Must(t)(c.DeleteSnapshot(t.Context(), "g", 2))
			crashed := dbfile.Copied(t, path)
			c.stop()
			open(crashed).stop()
			assert.Equal(t, 3, open(crashed, newRule).points("g"))
		})
	}
}

func TestRules_AnImportedGameGetsItsSnapshot(t *testing.T) {
	path := dbtest.Reimport(t, crashedClub(t), newRallyKind(minorVersion(1)))
	c := openClub(t, path, savepoint.Options{}, minorVersion(1))
	c.hit("new", 1)
	require.Equal(t, []int{3, 101}, []int{c.points("playing"), c.points("applauded")})
	c.stop()
	c = openClub(t, path, savepoint.Options{}, newRule, minorVersion(2))
	assert.Equal(t, []int{3, 101}, []int{c.points("playing"), c.points("applauded")})
	c.stop()
}

// No later release can confirm what a crash of an older one has left, so the operator has to decide.
func TestRules_ASnapshotByHandAcceptsAnOlderCrash(t *testing.T) {
	path := crashedClub(t)
	c := openClub(t, path, savepoint.Options{}, minorVersion(1))
	c.hit("new", 1)
	c.stop()
	_, err := rehearseClub(t, path, newRule, minorVersion(2))
	dbtest.AssertError(t, err, savepoint.ErrProgram, `"busy playing"`, "call Store.Snapshot")
	c = openClub(t, path, savepoint.Options{}, minorVersion(1))
	dbtest.Must(t)(c.Snapshot(t.Context(), "busy playing"))
	dbtest.Must(t)(c.Snapshot(t.Context(), "busy applauded"))
	c.stop()
	_, err = rehearseClub(t, path, newRule, minorVersion(2), givesUp)
	assert.NoError(t, err)
}
