package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/keystore"
)

func TestGoRun_Paths(t *testing.T) {
	hash := strings.Repeat("7f", 32)
	for path, want := range map[string]bool{
		"/tmp/go-build1234/b001/exe/mygame":                           true,
		"/private/var/folders/x/T/go-build1234/b001/exe/mygame":       true,
		"/Users/ann/Library/Caches/go-build/7f/" + hash + "-d/mygame": true,
		"D:/my cache/7f/" + hash + "-d/mygame.exe":                    true,
		"/tmp/go-build1234/b001/mygame.test":                          false,
		"/tmp/go-build1234/server":                                    false,
		"/home/ann/.cache/go-build/server":                            false,
		"/home/ann/go-build/exe/server":                               false,
		"/srv/releases/7f/" + hash + "/server":                        false,
	} {
		assert.Equal(t, want, goRunPath.MatchString(path), path)
	}
	assert.False(t, settingsOf(t, nil).goRun)
}

func TestGoRun_Page(t *testing.T) {
	style, err := os.ReadFile("page/style.css")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	write := func(name, text string) { require.NoError(t, os.WriteFile(name, []byte(text), 0o600)) }
	require.NoError(t, os.Mkdir("page", 0o700))
	write("page/style.css", "on disk")
	write("page/index.html", "the index")
	games, s := openGames(t, savepoint.Memory, nil), settingsOf(t, nil)
	served := func() string {
		return call(routes(t.Context(), games, s), "GET", "/page/style.css", "", "ann").Body.String()
	}

	s.goRun = true
	assert.Equal(t, string(style), served(), "in another directory")
	write("gorun.go", "private")
	s.goRun = false
	assert.Equal(t, string(style), served(), "from a built binary")

	s.goRun = true
	h := routes(t.Context(), games, s)
	assert.Equal(t, "the index", call(h, "GET", "/", "", "ann").Body.String())
	for _, text := range []string{"edited", "edited again"} {
		require.NoError(t, os.RemoveAll("page"))
		require.NoError(t, os.Mkdir("page", 0o700))
		write("page/style.css", text)
		w := call(h, "GET", "/page/style.css", "", "ann")
		assert.Equal(t, text, w.Body.String())
		assert.Equal(t, "no-store", w.Header().Get("Cache-Control"))
	}
	if runtime.GOOS != "windows" {
		require.NoError(t, os.Symlink("../gorun.go", "page/link"))
	}
	for _, name := range []string{"page/.env", "page/_cards.js"} {
		write(name, "a built binary lacks it")
		assert.Equal(t, 404, call(h, "GET", "/"+name, "", "ann").Code, name)
	}
	for _, path := range []string{"/gorun.go", "/page/../gorun.go", "/page/%2e%2e/gorun.go", "/page/..%2fgorun.go", "/page/link"} {
		assert.NotEqual(t, 200, call(h, "GET", path, "", "ann").Code, path)
	}
}

// These are edits of Opened.
type (
	retypedOpened struct{ Seconds string }
	hiddenOpened  struct{ seconds int }
)

func (retypedOpened) Apply(*Game, savepoint.Meta) error      { return nil }
func (e hiddenOpened) Apply(g *Game, _ savepoint.Meta) error { g.Seconds = e.seconds; return nil }

// advice is a pattern. The time in the new name keeps the command from replacing an earlier file.
const advice = `stop any other server, and move the file aside with: mv dice\.db dice\.db\.\d{8}-\d{6}`

func TestGoRun_Advice(t *testing.T) {
	t.Chdir(t.TempDir())
	games := openGames(t, databaseFile, nil)
	startGame(t, games, "t", "ann", "bob")
	require.NoError(t, games.DB().Close())
	try := func(edit func(*savepoint.Kind[Game])) error {
		db, err := savepoint.Open(databaseFile, &savepoint.Options{ReadOnly: true})
		require.NoError(t, err)
		defer db.Close()
		k := kind(db)
		edit(&k)
		if _, err = savepoint.Register(db, k); err == nil {
			err = db.Rehearse(t.Context())
		}
		require.Error(t, err)
		return err
	}
	advised := func(s settings, err error, o savepoint.Options) bool {
		return regexp.MustCompile(advice + "$").MatchString(s.advise(err, &o).Error())
	}
	goRun, plain := settings{goRun: true}, savepoint.Options{}

	for name, edit := range map[string]func(*savepoint.Kind[Game]){
		"a retyped field": func(k *savepoint.Kind[Game]) { k.Events["opened"] = retypedOpened{} },
		"a removed event": func(k *savepoint.Kind[Game]) { delete(k.Events, "joined") },
		"a lower version": func(k *savepoint.Kind[Game]) { k.Version = savepoint.V(1, 0, 0) },
		"a major version": func(k *savepoint.Kind[Game]) { k.Version = savepoint.V(2, 0, 0) },
		"a changed rule":  func(k *savepoint.Kind[Game]) { k.Events["opened"] = shortOpened{} },
		"a renamed kind":  func(k *savepoint.Kind[Game]) { k.Name = "chess" },
	} {
		err := try(edit)
		assert.True(t, advised(goRun, err, plain), "%s: %v", name, err)
		assert.False(t, advised(settings{}, err, plain), "%s in a built binary", name)
		for _, b := range []backup.Options{{URL: "file:///backup"}, {Directory: "backup"}, {Target: backup.Dir("backup")}} {
			assert.False(t, advised(goRun, err, savepoint.Options{Backup: b}), "%s with the backup %v", name, b)
		}
	}
	for name, err := range map[string]error{
		"an invalid kind": try(func(k *savepoint.Kind[Game]) { k.Events["opened"] = hiddenOpened{} }),
		"no key store":    try(func(k *savepoint.Kind[Game]) { k.Erasable = true }),
		"a busy port":     errors.New("address already in use"),
		// A rehearsal wraps all that it finds in ErrProgram.
		"corruption":    fmt.Errorf("%w: %w", savepoint.ErrProgram, savepoint.ErrCorrupt),
		"no file key":   fmt.Errorf("%w: %w", savepoint.ErrProgram, savepoint.ErrKey),
		"no game's key": fmt.Errorf("%w: %w", savepoint.ErrProgram, keystore.ErrNoKey),
	} {
		assert.False(t, advised(goRun, err, plain), "%s: %v", name, err)
	}

	url := "file:///" + strings.TrimPrefix(filepath.ToSlash(t.TempDir()), "/")
	games = openGames(t, databaseFile, &savepoint.Options{Backup: backup.Options{URL: url}})
	require.NoError(t, games.DB().Close())
	_, err := savepoint.Open(databaseFile, nil)
	require.Error(t, err)
	assert.False(t, advised(goRun, err, plain), "the file has a backup, but BACKUP_URL was forgotten")
}
