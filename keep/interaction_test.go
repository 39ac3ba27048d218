//go:build slow

package keep_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
)

// These tests combine package keep with other features. Package swarm does so at random.

// A club is the game of these tests. Both versions of its kind use the type.
type club struct {
	members []*member
	round   int
	due     time.Time
}

type member struct {
	name string
	conn io.Closer
}

func newClub(names ...string) *club {
	c := &club{}
	for _, name := range names {
		c.members = append(c.members, &member{name: name, conn: io.NopCloser(nil)})
	}
	return c
}

// clubKind returns version 1, 2 or 3 of the kind. They have different names for the only phase, and
// the migrations create new objects, as they do between different types.
func clubKind(version uint16) keep.Kind[club] {
	phase := map[uint16]string{1: "open", 2: "lobby", 3: "hall"}[version]
	k := keep.Kind[club]{
		Name: "club", Version: savepoint.V(version, 0, 0),
		Phase: func(*club) string { return phase }, Legal: map[string][]string{phase: {phase}},
	}
	rebuild := func(old *club) (*club, error) {
		c := &club{round: old.round}
		for _, m := range old.members {
			c.members = append(c.members, &member{name: m.name})
		}
		return c, nil
	}
	for v := uint16(1); v < version; v++ {
		k.Migrations = append(k.Migrations, keep.Migration{From: savepoint.V(v, 0, 0), To: savepoint.V(v+1, 0, 0), Up: rebuild, Down: rebuild})
	}
	return k
}

// A clubServer is a database file that successive versions of an application open.
type clubServer struct {
	*keep.Store[club]
	t       *testing.T
	path    string
	options savepoint.Options
	db      *savepoint.DB
}

func newClubServer(t *testing.T) *clubServer {
	s := &clubServer{t: t, path: filepath.Join(t.TempDir(), "clubs.db")}
	s.options.Logger = slog.New(slog.DiscardHandler)
	t.Cleanup(s.stop)
	return s
}

func (s *clubServer) start(k keep.Kind[club]) *clubServer {
	s.t.Helper()
	s.stop()
	var err error
	s.db, err = savepoint.Open(s.path, &s.options)
	require.NoError(s.t, err)
	s.Store, err = keep.Register(s.db, k)
	require.NoError(s.t, err)
	return s
}

func (s *clubServer) stop() {
	if s.db != nil {
		require.NoError(s.t, s.db.Close())
	}
}

func (s *clubServer) save(id string, c *club) uint64 {
	s.t.Helper()
	head, err := s.Save(s.t.Context(), id, c)
	require.NoError(s.t, err)
	return head.Seq
}

func (s *clubServer) load(id string) savepoint.State[*club] {
	s.t.Helper()
	state, err := s.Load(s.t.Context(), id)
	require.NoError(s.t, err)
	return state
}

// play saves the next round of a game.
func (s *clubServer) play(id string) {
	s.t.Helper()
	c := s.load(id).Value
	c.round++
	s.save(id, c)
}

func (s *clubServer) rollBack(o savepoint.MigrateOptions) {
	s.t.Helper()
	o.To = savepoint.V(1, 0, 0)
	rep, err := s.Machines().Migrate(s.t.Context(), o)
	require.NoError(s.t, err)
	require.Empty(s.t, rep.Failed)
}

// run stops the server and runs a subcommand on its file.
func (s *clubServer) run(stdin string, options []cli.Option, subcommand string, args ...string) (string, error) {
	s.stop()
	var stdout, stderr bytes.Buffer
	args = append([]string{subcommand, s.path}, args...)
	if cli.Run(s.t.Context(), args, strings.NewReader(stdin), &stdout, &stderr, options...) != 0 {
		return "", errors.New(stderr.String())
	}
	return stdout.String(), nil
}

func (s *clubServer) mustRun(stdin string, options []cli.Option, subcommand string, args ...string) string {
	s.t.Helper()
	out, err := s.run(stdin, options, subcommand, args...)
	require.NoError(s.t, err)
	return out
}

// rolledBackClub returns a server whose game "g" has the records of version 2 up to seq 2, and
// then a rollback record, which has the newer name of the phase.
func rolledBackClub(t *testing.T) *clubServer {
	s := newClubServer(t).start(clubKind(2))
	s.save("g", newClub("ann"))
	s.play("g")
	s.rollBack(savepoint.MigrateOptions{})
	return s
}

func TestReload_AfterMigration_KeepsPlayers(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann", "bob"))
	c := s.start(clubKind(2)).load("g").Value
	members := slices.Clone(c.members)
	assert.EqualValues(t, 1, s.save("g", c), "nothing has changed")

	c.round++
	_, err := s.Save(t.Context(), "g", c, savepoint.IfSeq(7))
	require.ErrorIs(t, err, savepoint.ErrConflict)
	_, err = s.Reload(t.Context(), "g", c)
	require.NoError(t, err)
	assert.Same(t, members[0], c.members[0])
	assert.Same(t, members[1], c.members[1])
}

func TestRevert_BeforeMigration_GivesNoPlayerTheObjectOfAnother(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	first := newClub("ann")
	s.save("g", first)
	first.members = newClub("bob").members
	s.save("g", first)
	c := s.start(clubKind(2)).load("g").Value
	bob := c.members[0]
	_, err := s.Revert(t.Context(), "g", c, savepoint.AtSeq(1))
	require.NoError(t, err)
	assert.Equal(t, "ann", c.members[0].name)
	assert.Equal(t, "bob", bob.name)
}

func TestSave_UnchangedGameOfAnotherVersion(t *testing.T) {
	s := rolledBackClub(t).start(clubKind(1))
	assert.EqualValues(t, 3, s.save("g", s.load("g").Value), "after a rollback")

	s.play("g")
	minor := clubKind(1)
	minor.Version = savepoint.V(1, 1, 0)
	s.start(minor)
	assert.EqualValues(t, 4, s.save("g", s.load("g").Value), "after a minor version")
}

func TestMinorVersion_PatchesOfBothVersionsAreMigrated(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann"))
	s.play("g")
	minor, major := clubKind(1), clubKind(2)
	minor.Version = savepoint.V(1, 1, 0)
	major.Migrations[0].From = minor.Version
	s.start(minor).play("g")
	s.start(major).play("g")
	for seq, want := range map[uint64]int{1: 0, 2: 1, 3: 2, 4: 2, 5: 3} {
		state, err := s.At(t.Context(), "g", savepoint.AtSeq(seq))
		require.NoError(t, err)
		assert.Equal(t, want, state.Value.round, "seq %d", seq)
	}
}

func TestMachines_RejectThePointBeforeTheFirstSave(t *testing.T) {
	s, ctx, start := newClubServer(t).start(clubKind(1)), t.Context(), savepoint.AtSeq(0)
	s.save("g", newClub("ann"))
	_, err := s.Machines().Fork(ctx, "g", start, "fork")
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	_, err = s.Machines().Recover(ctx, "g", savepoint.RecoverOptions{To: start})
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	_, err = s.Machines().Update(ctx, "g", func(m *savepoint.Machine[keep.Document]) error { return m.RevertTo(start) })
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	assert.EqualValues(t, 1, s.load("g").Seq)
}

func TestRedact_LogStartsAtADeletion(t *testing.T) {
	s, ctx := newClubServer(t).start(clubKind(1)), t.Context()
	forget := func(name string) error {
		return s.Redact(ctx, "g", func(c *club, _ *savepoint.Meta) error {
			c.members = slices.DeleteFunc(c.members, func(m *member) bool { return m.name == name })
			return nil
		})
	}
	s.save("g", newClub("ann"))
	_, err := s.Machines().Delete(ctx, "g")
	require.NoError(t, err)
	_, err = s.Machines().Compact(ctx, "g", savepoint.AtSeq(2))
	require.NoError(t, err)
	s.save("g", newClub("bob"))

	require.NoError(t, forget("ann"))
	require.NoError(t, forget("bob"))
	assert.Empty(t, s.load("g").Value.members)

	s.options.Strategy = savepoint.SnapshotOnly
	s.start(clubKind(1))
	assert.ErrorIs(t, forget("ann"), savepoint.ErrUnsupported)
}

func TestRunTimers_UndoBringsTheDeadlineBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, k := newClubServer(t), clubKind(1)
		s.path, k.Deadline = savepoint.Memory, func(c *club) time.Time { return c.due }
		var log bytes.Buffer
		s.options.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
		c := &club{due: time.Now().Add(time.Second).UTC()}
		s.start(k).save("g", c)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // A failed call is retried only after a minute.
		defer cancel()
		var undone atomic.Bool
		err := s.RunTimers(ctx, func(ctx context.Context, id string) error {
			time.Sleep(time.Second) // The next call comes after this one's result has been evaluated.
			c.round, c.due = 1, time.Time{}
			_, err := s.Save(ctx, id, c)
			if err == nil && !undone.Swap(true) {
				_, err = s.Revert(ctx, id, c, savepoint.BeforeLast())
			}
			return err
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, 1, s.load("g").Value.round)
		assert.Empty(t, log.String())
	})
}

func TestStockImport_RolledBackGame(t *testing.T) {
	s := rolledBackClub(t)
	t.Run("first in the export", func(t *testing.T) { importRolledBack(t, s.mustRun("", nil, "export")) })
	s.start(clubKind(1)).save("a", newClub("bob"))
	t.Run("after an older game", func(t *testing.T) { importRolledBack(t, s.mustRun("", nil, "export")) })
}

func importRolledBack(t *testing.T, exported string) {
	s := newClubServer(t)
	s.mustRun(exported, nil, "import")
	assert.Contains(t, s.mustRun("", nil, "show", "g", "-at", "2"), "ann")

	s.start(clubKind(1))
	var phases []string
	for head, err := range s.Machines().List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		phases = append(phases, head.Phase)
	}
	assert.Equal(t, []string{"open"}, slices.Compact(phases))
}

// An imported snapshot gets the phase of its record, which the newer version has named.
func TestImport_SnapshotOfARolledBackGame(t *testing.T) {
	s, typed := newClubServer(t).start(clubKind(3)), []cli.Option{cli.KeepKind(clubKind(1))}
	s.save("g", newClub("ann"))
	must(s.Machines().Migrate(t.Context(), savepoint.MigrateOptions{To: v2}))
	seq := must(s.start(clubKind(2)).Machines().Snapshot(t.Context(), "g", savepoint.Tag("kept"))).Seq
	s.rollBack(savepoint.MigrateOptions{})
	s.start(clubKind(1))
	exported := s.mustRun("", typed, "export")
	s = newClubServer(t)
	s.mustRun(exported, typed, "import")
	assert.Equal(t, "lobby", must(s.start(clubKind(2)).At(t.Context(), "g", savepoint.AtSeq(seq))).Phase)
}

func TestImport_RolledBackGameByAMinorVersion(t *testing.T) {
	minor := clubKind(1)
	minor.Version = savepoint.V(1, 1, 0)
	s, typed := newClubServer(t), []cli.Option{cli.KeepKind(minor)}
	s.mustRun(rolledBackClub(t).start(minor).mustRun("", typed, "export"), typed, "import")
	assert.Equal(t, "open", s.start(minor).load("g").Phase)
}

func TestStockImport_SeveralVersions(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("a", newClub("ann"))
	s.start(clubKind(2)).save("b", newClub("bob"))
	exported := s.mustRun("", nil, "export")
	s = newClubServer(t)
	s.mustRun(exported, nil, "import")
	assert.Equal(t, exported, s.mustRun("", nil, "export"))
}

// No record separates the saves of two minor versions.
func TestStockImport_MinorVersion(t *testing.T) {
	s, minor := newClubServer(t).start(clubKind(1)), clubKind(1)
	minor.Version = savepoint.V(1, 1, 0)
	s.save("g", newClub("ann"))
	s.start(minor).play("g")
	s.save("a", newClub("bob"))
	must(s.Machines().Snapshot(t.Context(), "g", savepoint.Tag("kept")))
	exported := s.mustRun("", nil, "export")
	s = newClubServer(t)
	s.mustRun(exported, nil, "import")
	assert.Empty(t, must(s.start(minor).Machines().Verify(t.Context(), "g")).Divergences)
}

func TestStockImport_SnapshotOnlyKeepsRevision(t *testing.T) {
	s := newClubServer(t)
	s.options.Strategy = savepoint.Versioned
	s.start(clubKind(1)).save("g", newClub("ann"))
	exported := s.mustRun("", nil, "export")
	s = newClubServer(t)
	s.mustRun(exported, []cli.Option{cli.Options(&savepoint.Options{Strategy: savepoint.SnapshotOnly})}, "import")
	_, err := s.start(clubKind(1)).At(t.Context(), "g", savepoint.AtRevision(1))
	assert.NoError(t, err)
}

func TestImport_AgainAfterRenameAndMigration(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("g", newClub("ann"))
	_, err := s.Machines().Fork(t.Context(), "g", savepoint.Latest(), "fork")
	require.NoError(t, err)
	exported := s.mustRun("", nil, "export")
	k := clubKind(2)
	k.Name, k.FormerNames = "society", []string{"club"}
	assert.Contains(t, s.mustRun(exported, []cli.Option{cli.KeepKind(k)}, "import"), "0 records")
}

func TestStockWrite_RolledBackGameIsRejected(t *testing.T) {
	s := rolledBackClub(t)
	for _, args := range [][]string{{"fork", "g", "copy"}, {"recover", "g", "-yes", "-to", "3"}, {"recover", "g", "-yes", "-to", "2"}} {
		_, err := s.run("", nil, args[0], args[1:]...)
		assert.ErrorContains(t, err, "cli.KeepKind", "%v", args)
	}
	s.start(clubKind(1)).play("g")
	s.mustRun("", nil, "fork", "g", "copy")
	assert.Equal(t, "open", s.start(clubKind(1)).load("copy").Phase)
}

func TestStockWrite_DoesNotLockOutTheOlderProgram(t *testing.T) {
	s := newClubServer(t).start(clubKind(1))
	s.save("old", newClub("ann"))
	s.start(clubKind(2)).save("new", newClub("bob"))
	s.rollBack(savepoint.MigrateOptions{Restore: true, TakeBack: true}) // It deletes "new".
	_, err := s.run("", nil, "recover", "new", "-yes", "-to", "1")
	assert.ErrorContains(t, err, "cli.KeepKind")
	s.mustRun("", nil, "fork", "old", "copy")
	assert.Equal(t, "ann", s.start(clubKind(1)).load("copy").Value.members[0].name)
}
