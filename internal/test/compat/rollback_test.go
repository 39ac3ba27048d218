package compat_test

import (
	"archive/zip"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/compat"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// These tests open the files of compat.PlayRollback, whose rollbacks can still be canceled. They
// check the values of games, and not how a release keeps what a rollback has dropped.

// games maps the IDs of a kind's games to their states. It omits those that are deleted.
type games map[string]compat.Guild

var guildIDs = []string{
	"idle", "plain", "upgraded", "secret", "compacted", "deleted", "new",
	"played", "renamed", "created late", "deleted late",
}

// rolledBack returns the games of a kind while it is rolled back.
func rolledBack(k compat.GuildKind) games {
	if k.Restore {
		return games{
			"idle":      {Gold: 1},
			"plain":     {Gold: 2},
			"upgraded":  {Gold: 3},
			"secret":    {Gold: 4},
			"compacted": {Gold: 5},
		}
	}
	return games{
		"idle":         {Gold: 1},
		"plain":        {Gold: 22},
		"upgraded":     {Gold: 33},
		"secret":       {Gold: 44},
		"compacted":    {Gold: 55},
		"new":          {Gold: 70},
		"played":       {Gold: 88},
		"renamed":      {Gold: 90},
		"created late": {Gold: 110},
	}
}

// canceled returns the games of a kind after its rollback was canceled.
func (f *rollbackFile) canceled(k compat.GuildKind) games {
	want := games{
		"idle":      {Gold: 1},
		"plain":     {Gold: 22},
		"upgraded":  {Gold: 33, Motto: "onward"},
		"secret":    {Gold: 44, Motto: "zq-marker"},
		"compacted": {Gold: 55, Motto: "less is more"},
		"new":       {Gold: 70, Motto: "fresh"},
	}
	if !k.Restore {
		maps.Copy(want, games{
			"played":       {Gold: 88, Motto: "lost"},
			"renamed":      {Gold: 90, Motto: "second"},
			"created late": {Gold: 110},
		})
	}
	if !k.Restore && f.setAside {
		want["played"] = compat.Guild{Gold: 88}
		want["renamed"] = compat.Guild{Gold: 90}
	}
	return want
}

// stillOpen returns the games of a kind as the newer release reads them during the rollback.
func (f *rollbackFile) stillOpen(k compat.GuildKind) games {
	if k.Restore || f.setAside {
		return rolledBack(k)
	}
	return f.canceled(k)
}

// A rollbackFile is a copy of a database with open rollbacks, which one release at a time opens.
type rollbackFile struct {
	*testing.T
	dir   string
	db    *savepoint.DB
	kinds []*compat.Guilds

	// setAside is set for the file of 0.5.0. That release kept what Down drops outside the game's
	// state, and a move during the rollback lost it.
	setAside bool
}

// eachRollback runs test on a copy of the file of each release.
func eachRollback(t *testing.T, test func(f *rollbackFile)) {
	t.Parallel()
	paths, err := filepath.Glob("../../../testdata/compat/*/rollback/open.zip")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		release := filepath.Base(filepath.Dir(filepath.Dir(path)))
		t.Run(release, func(t *testing.T) {
			long.Sample(t, path == paths[len(paths)-1])
			f := &rollbackFile{T: t, dir: t.TempDir(), setAside: release == "v0.5.0"}
			z, err := zip.OpenReader(path)
			require.NoError(t, err)
			defer z.Close()
			require.NoError(t, compat.Copy(f.dir, z))
			defer f.close()
			test(f)
		})
	}
}

// eachStart is like eachRollback, and first opens the file with the newer release: once as a
// server, which cancels the rollbacks, and once as a tool, which leaves them open.
func eachStart(t *testing.T, test func(f *rollbackFile)) {
	t.Parallel()
	for name, start := range map[string]func(*rollbackFile){"server": (*rollbackFile).startNewer, "tool": (*rollbackFile).startTool} {
		t.Run(name, func(t *testing.T) {
			eachRollback(t, func(f *rollbackFile) {
				start(f)
				test(f)
			})
		})
	}
}

func (f *rollbackFile) path() string { return filepath.Join(f.dir, compat.File) }

func (f *rollbackFile) close() {
	f.Helper()
	if f.db != nil {
		assert.NoError(f, f.db.Close())
	}
	f.db, f.kinds = nil, nil
}

func (f *rollbackFile) reopen() {
	f.Helper()
	f.close()
	var err error
	f.db, err = savepoint.Open(f.path(), &savepoint.Options{MustExist: true, NoCompression: true, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(f, err)
}

func (f *rollbackFile) register(version func(compat.GuildKind, *savepoint.DB) (*compat.Guilds, error)) {
	f.Helper()
	for _, k := range compat.GuildKinds {
		g, err := version(k, f.db)
		require.NoError(f, err, k.Name)
		f.kinds = append(f.kinds, g)
	}
}

func (f *rollbackFile) startOlder() {
	f.Helper()
	f.reopen()
	f.register(compat.GuildKind.RegisterOlder)
}

func (f *rollbackFile) startNewer() {
	f.Helper()
	f.reopen()
	f.register(compat.GuildKind.RegisterNewer)
}

// startTool registers the newer version as the savepoint command does, which cancels nothing.
func (f *rollbackFile) startTool() {
	f.Helper()
	f.reopen()
	bridge.Of(f.db).LeaveRollbacks()
	f.register(compat.GuildKind.RegisterNewer)
}

func (f *rollbackFile) migrate(g *compat.Guilds, o savepoint.MigrateOptions) {
	f.Helper()
	rep, err := g.Migrate(f.Context(), o)
	require.NoError(f, err, g.Name)
	assert.Empty(f, rep.Failed, g.Name)
}

func (f *rollbackFile) cancel() {
	f.Helper()
	for _, g := range f.kinds {
		f.migrate(g, savepoint.MigrateOptions{})
	}
}

func (f *rollbackFile) rollBack() {
	f.Helper()
	for _, g := range f.kinds {
		f.migrate(g, g.Back())
	}
}

// expect checks the games of each kind.
func (f *rollbackFile) expect(want func(compat.GuildKind) games, when string) {
	f.Helper()
	require.NotEmpty(f, f.kinds)
	for _, g := range f.kinds {
		got := games{}
		for _, id := range guildIDs {
			if guild, err := g.Load(f.Context(), id); !errors.Is(err, savepoint.ErrNotFound) {
				require.NoError(f, err, "%s %q, %s", g.Name, id, when)
				got[id] = guild
			}
		}
		assert.Equal(f, want(g.GuildKind), got, "%s, %s", g.Name, when)
	}
}

// expectLasting checks the games now and after a restart, and replays their logs.
func (f *rollbackFile) expectLasting(want func(compat.GuildKind) games, when string) {
	f.Helper()
	f.expect(want, when)
	f.startNewer()
	f.expect(want, when+" and a restart")
	for _, g := range f.kinds {
		if !g.HasLog() {
			continue
		}
		for id := range want(g.GuildKind) {
			rep, err := g.Verify(f.Context(), id)
			require.NoError(f, err, "%s %q, %s", g.Name, id, when)
			assert.Empty(f, rep.Divergences, "%s %q, %s", g.Name, id, when)
		}
	}
}

func TestReleases_RollbackTakenOver(t *testing.T) {
	played := func(k compat.GuildKind) games {
		want := rolledBack(k)
		want["upgraded"], want["deleted"] = compat.Guild{Gold: 1033}, compat.Guild{Gold: 7}
		if k.Restore {
			want["upgraded"] = compat.Guild{Gold: 1003}
		}
		return want
	}
	eachRollback(t, func(f *rollbackFile) {
		f.startOlder()
		f.expect(rolledBack, "in the older release")
		for _, g := range f.kinds {
			require.NoError(f, g.Donate(f.Context(), "upgraded", 1000), g.Name)
			require.NoError(f, g.Donate(f.Context(), "deleted", 7), g.Name)
		}
		f.expect(played, "after moves")
		f.startOlder()
		f.expect(played, "after a restart")

		// A game that the older release has written to has lost its motto. After a rollback by 0.5.0,
		// all games have.
		upgraded := func(k compat.GuildKind) games {
			if k.Restore || f.setAside {
				return played(k)
			}
			want := f.canceled(k)
			want["upgraded"] = played(k)["upgraded"]
			want["deleted"] = played(k)["deleted"]
			return want
		}
		f.startNewer()
		f.cancel()
		f.expectLasting(upgraded, "after another upgrade")
	})
}

func TestReleases_RollbackCanceledByRegister(t *testing.T) {
	eachRollback(t, func(f *rollbackFile) {
		f.startNewer()
		f.expect(f.canceled, "after Register")
		f.startNewer() // Close repeats the rollback, because nothing was written.
		f.expect(f.canceled, "after a restart")
		f.cancel()
		f.expectLasting(f.canceled, "after Migrate")
	})
}

func TestReleases_RollbackCanceledByCommand(t *testing.T) {
	var kinds []cli.Option
	for _, k := range compat.GuildKinds {
		if k.Keep {
			kinds = append(kinds, cli.KeepKind(k.NewerKept()))
		} else {
			kinds = append(kinds, cli.Kind(k.Newer()))
		}
	}
	eachRollback(t, func(f *rollbackFile) {
		var out strings.Builder
		status := cli.Run(f.Context(), []string{"migrate", f.path(), "-yes"}, strings.NewReader(""), &out, &out, kinds...)
		require.Zero(f, status, out.String())
		f.startTool() // A server would cancel the rollback itself.
		f.expectLasting(f.canceled, "after the command")
	})
}

func TestReleases_RollbackRepeated(t *testing.T) {
	for name, between := range map[string]func(*rollbackFile){"at once": func(*rollbackFile) {}, "after a restart": (*rollbackFile).startTool} {
		t.Run(name, func(t *testing.T) {
			eachStart(t, func(f *rollbackFile) {
				f.rollBack()
				between(f)
				older := &rollbackFile{T: f.T, dir: f.TempDir()}
				_, err := f.db.BackupFile(f.Context(), older.path())
				require.NoError(f, err)
				defer older.close()
				older.startOlder()
				older.expect(rolledBack, "after the second rollback")
				f.cancel()
				f.expectLasting(f.canceled, "after Migrate")
			})
		})
	}
}

func TestReleases_RollbackCompacted(t *testing.T) {
	eachRollback(t, func(f *rollbackFile) {
		f.startTool()
		for _, g := range f.kinds {
			if !g.HasLog() {
				continue
			}
			for id := range f.canceled(g.GuildKind) {
				_, err := g.Compact(f.Context(), id, savepoint.Latest())
				require.NoError(f, err, "%s %q", g.Name, id)
			}
		}
		f.expect(f.stillOpen, "after Compact")
		f.startNewer()
		f.expect(f.canceled, "after Register")
		f.cancel()
		f.expectLasting(f.canceled, "after Migrate")
	})
}

// stored returns the head, the snapshots and the records of a game, as they are in the file.
func (f *rollbackFile) stored(kind, id string) string {
	f.Helper()
	var all []byte
	log := machinelog.Log{Source: bridge.Of(f.db).Engine(), Key: record.MachineKey(kind, id)}
	for _, part := range []machinelog.Range{machinelog.Snapshots(engine.All), machinelog.Records(0, engine.All)} {
		head, err := log.Walk(f.Context(), part, func(e *machinelog.Entry) error { all = append(all, e.Bytes...); return e.Err })
		require.NoError(f, err)
		all = append(all, head.Bytes...)
	}
	return string(all)
}

// TestReleases_RollbackRedacted erases a text that is only in the field that the rollback dropped.
// It must be gone from the file, and canceling the rollback must bring back its replacement.
func TestReleases_RollbackRedacted(t *testing.T) {
	eachStart(t, func(f *rollbackFile) {
		redacted := func(k compat.GuildKind) games {
			want := f.canceled(k)
			want["secret"] = compat.Guild{Gold: 44, Motto: "zz-gone"}
			if !k.HasLog() {
				delete(want, "secret")
			}
			return want
		}
		for _, g := range f.kinds {
			require.Contains(f, f.stored(g.Name, "secret"), compat.Secret, g.Name)
			if !g.HasLog() { // Redact does not support SnapshotOnly.
				require.NoError(f, g.Purge(f.Context(), "secret"), g.Name)
				continue
			}
			require.NoError(f, g.Redact(f.Context(), "secret", "zz-gone"), g.Name)
			assert.NotContains(f, f.stored(g.Name, "secret"), compat.Secret, g.Name)
		}
		_, err := f.db.Vacuum(f.Context())
		require.NoError(f, err)
		f.close()
		files, err := os.ReadDir(f.dir)
		require.NoError(f, err)
		for _, file := range files {
			assert.False(f, strings.Contains(readFile(f.T, f.dir, file.Name()), compat.Secret), "the text is in %s", file.Name())
		}

		f.startNewer()
		f.cancel()
		f.expectLasting(redacted, "after Migrate")
	})
}
