package main

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
)

// This file contains everything that differs between "go run" and a built binary.

// goRunPath matches the two places from which "go run" starts a program: its temporary directory,
// and its build cache.
var goRunPath = regexp.MustCompile(`/(go-build\d+/b\d+/exe|[0-9a-f]{2}/[0-9a-f]{64}-d)/[^/]+$`)

func startedByGoRun() bool {
	path, err := os.Executable()
	return err == nil && goRunPath.MatchString(filepath.ToSlash(path))
}

//go:embed page
var embedded embed.FS

// page serves the files of page/. Under "go run" in this directory, a reload shows an edit.
func (s settings) page() http.Handler {
	_, err := os.Stat("gorun.go") // Another directory may have a page/ of its own.
	if err != nil || !s.goRun {
		files, _ := fs.Sub(embedded, "page") // It fails only for an invalid name.
		return http.FileServerFS(files)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/.") || strings.Contains(r.URL.Path, "/_") {
			http.Error(w, "a built binary omits names that begin with . or _", http.StatusNotFound)
			return
		}
		root, err := os.OpenRoot("page") // Not even a symbolic link leads out of it.
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer root.Close()
		w.Header().Set("Cache-Control", "no-store")
		http.FileServerFS(root.FS()).ServeHTTP(w, r)
	})
}

// advise adds a last line to err if an edit no longer fits the stored games, and they seem to be
// disposable.
func (s settings) advise(err error, database *savepoint.Options) error {
	rejected, _ := errors.AsType[*savepoint.KindError](err)
	edited := isAny(err, savepoint.ErrProgram, savepoint.ErrNewer) || (rejected != nil && rejected.Mismatch)
	unreadable := isAny(err, savepoint.ErrCorrupt, savepoint.ErrKey, keystore.ErrNoKey)
	if !s.goRun || !edited || unreadable || hasBackup(database) {
		return err
	}
	aside := databaseFile + time.Now().Format(".20060102-150405")
	return fmt.Errorf("%w\nBefore your first release, you can start without the stored games: "+
		"stop any other server, and move the file aside with: mv %s %s", err, databaseFile, aside)
}

// hasBackup reports whether a backup is configured, or an earlier start had one with a lease.
func hasBackup(database *savepoint.Options) bool {
	_, err := os.Stat(databaseFile + ".lease")
	b := database.Backup
	return err == nil || b.URL != "" || b.Directory != "" || b.Target != nil
}
