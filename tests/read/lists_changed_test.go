package read_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// These tests change Labels or Phase, and keep the version.

func TestChangedLabels_ListsFollow(t *testing.T) {
	for name, setUp := range map[string]func(*savepoint.Kind[lobby.State], *savepoint.Options){
		"events":    func(*savepoint.Kind[lobby.State], *savepoint.Options) {},
		"snapshots": func(k *savepoint.Kind[lobby.State], _ *savepoint.Options) { k.Strategy = savepoint.SnapshotOnly },
		"finished": func(k *savepoint.Kind[lobby.State], _ *savepoint.Options) {
			k.Final, k.FinalAsStored = []string{"playing"}, true
		},
		"erasable": func(k *savepoint.Kind[lobby.State], o *savepoint.Options) {
			k.Erasable, *o = true, *dbtest.OutsideIn(t.TempDir())
		},
	} {
		t.Run(name, func(t *testing.T) {
			path, k, o := dbtest.NewPath(t), lobby.Kind(0), savepoint.Options{}
			setUp(&k, &o)
			storeRooms(t, path, o, k, 4)
			// The release, its restart, and the rollback to the previous one.
			for i, labels := range []func(*lobby.State) []string{bareLabels, bareLabels, lobby.Labels, lobby.Labels} {
				k.Labels = labels
				dbtest.WithKind(t, path, o, k, func(s *savepoint.Store[lobby.State]) {
					assertListsAgree(t, s, labels)
					dbtest.AppendAll(t, s, "g00", lobby.Entered{Player: fmt.Sprint("guest", i)})
					assertListsAgree(t, s, labels)
				})
			}
		})
	}
}

// The sample includes a game with a rare label among many others.
func TestChangedLabels_Rare(t *testing.T) {
	path, k := dbtest.NewPath(t), lobby.Kind(0)
	k.Labels = func(l *lobby.State) []string { return map[bool][]string{true: {"crowded"}}[len(l.Players) > 1] }
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[lobby.State]) {
		for i := range 200 {
			s.Go(t.Context(), fmt.Sprint("g", i), lobby.Entered{Player: "ann"})
		}
		dbtest.AppendAll(t, s, "rare", lobby.Entered{Player: "ann"}, lobby.Entered{Player: "bob"})
	})
	k.Labels = func(l *lobby.State) []string { return map[bool][]string{true: {"full"}}[len(l.Players) > 1] }
	s := dbtest.OpenKind(t, path, savepoint.Options{}, k)
	assert.Equal(t, []string{"rare"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "full"}))
}

func TestChangedLabels_Keep(t *testing.T) {
	path, k := dbtest.NewPath(t), keep.Kind[lobby.State]{Name: "lobby", Labels: lobby.Labels}
	db := dbtest.Open(t, path, nil)
	s, err := keep.Register(db, k)
	require.NoError(t, err)
	dbtest.Must(t)(s.Save(t.Context(), "a", &lobby.State{Players: []string{"ann"}}))
	require.NoError(t, db.Close())

	k.Labels = bareLabels
	s, err = keep.Register(dbtest.Open(t, path, nil), k)
	require.NoError(t, err)
	assert.Equal(t, []string{"a"}, dbtest.ListIDs(t, s.Machines(), savepoint.ListOptions{Label: "ann"}))
	assert.Empty(t, dbtest.ListIDs(t, s.Machines(), savepoint.ListOptions{Label: "player:ann"}))
}

// The previous release would go on storing its own labels.
func TestChangedLabels_Shared(t *testing.T) {
	store, k := memory.New(), lobby.Kind(0)
	storeRooms(t, "shared", savepoint.Options{Engine: store.Share(), Shared: true}, k, 2)
	db := dbtest.Open(t, "shared", &savepoint.Options{Engine: store.Share(), Shared: true})
	k.Labels = bareLabels
	_, err := savepoint.Register(db, k)
	dbtest.AssertError(t, err, nil, "other labels", "raise the minor number")
	k.Version = savepoint.V(1, 1, 0)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	assertListsAgree(t, s, bareLabels)
}

func TestChangedPhase_IsRejected(t *testing.T) {
	for name, change := range map[string]func(*savepoint.Kind[lobby.State]){
		"renamed":            func(k *savepoint.Kind[lobby.State]) { k.Phase = runningPhase },
		"in a minor version": func(k *savepoint.Kind[lobby.State]) { k.Phase, k.Version = runningPhase, savepoint.V(1, 1, 0) },
		"into a final one":   func(k *savepoint.Kind[lobby.State]) { k.Phase, k.Final = runningPhase, []string{"running"} },
		"removed":            func(k *savepoint.Kind[lobby.State]) { k.Phase, k.Labels = nil, nil },
	} {
		t.Run(name, func(t *testing.T) {
			path, extract, old := dbtest.NewPath(t), filepath.Join(t.TempDir(), "extract.db"), lobby.Kind(0)
			old.Unrecorded = false
			storeRooms(t, path, savepoint.Options{}, old, 4)
			k := old
			change(&k)
			rejected := func(path string, o savepoint.Options) {
				db := dbtest.Open(t, path, &o)
				_, err := savepoint.Register(db, k)
				want := []string{"but Phase returns", "add a migration"}
				if o.ReadOnly {
					require.NoError(t, err)
					err = db.Rehearse(t.Context())
				}
				dbtest.AssertError(t, err, nil, want...)
				require.NoError(t, db.Close())
			}
			rejected(path, savepoint.Options{})
			rejected(path, savepoint.Options{})
			dbtest.WithKind(t, path, savepoint.Options{}, old, func(s *savepoint.Store[lobby.State]) {
				assertListsAgree(t, s, old.Labels)
				require.NoError(t, bridge.Of(s.DB()).Extract(t.Context(), extract))
			})
			rejected(extract, savepoint.Options{ReadOnly: true})
			assertListsAgree(t, dbtest.OpenKind(t, path, savepoint.Options{}, migrating(k)), k.Labels)
		})
	}
}

// A program that has run starts again, whatever has been stored since.
func TestChangedPhase_AcceptedProgramStarts(t *testing.T) {
	path, previous := dbtest.NewPath(t), lobby.Kind(0)
	storeRooms(t, path, savepoint.Options{}, previous, 1)
	newer, suffix := previous, ""
	newer.Phase = func(l *lobby.State) string { return runningPhase(l) + suffix }
	dbtest.WithKind(t, path, savepoint.Options{}, newer, func(s *savepoint.Store[lobby.State]) {
		dbtest.AppendAll(t, s, "g00", lobby.Begun{})
	})
	suffix = " late"
	for _, k := range []savepoint.Kind[lobby.State]{newer, previous, newer} {
		dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[lobby.State]) {
			assert.True(t, dbtest.Load(t, s, "g00").Value.Started)
		})
	}
}
