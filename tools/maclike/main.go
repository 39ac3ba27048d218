// Command maclike writes an overlay with which a build on Linux takes the code paths of macOS:
//
//	maclike MODULE DIRECTORY
//	go test -overlay DIRECTORY/overlay.json ./...
//
// In the module whose root is MODULE, the overlay selects the files that macOS builds, and replaces
// runtime.GOOS. Paths in /proc and /dev/shm lead nowhere. Both os.Getpagesize and bbolt see pages
// of 16 KiB. Line numbers do not change.
//
// It does not imitate the kernel, the file system, the processor or the standard library.
package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// native lists the prefixes of the files that make system calls which only macOS has. They cannot
// be compiled for Linux, so the Linux versions stay.
var native = []string{"internal/sys/fileid/fileid_", "handover/credentials_"}

const pageSize = "16384"

// The go command cannot replace a file of the module cache, so each file that imports bbolt also
// imports this package, which exists only in the overlay.
const (
	pagesDir    = "internal/maclike"
	pagesSource = `package maclike

import (
	_ "unsafe"

	_ "go.etcd.io/bbolt"
)

//go:linkname defaultPageSize go.etcd.io/bbolt/internal/common.DefaultPageSize
var defaultPageSize int

func init() { defaultPageSize = ` + pageSize + " }\n"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: maclike MODULE DIRECTORY")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "maclike:", err)
		os.Exit(1)
	}
}

// run writes the overlay for the module in root to the directory out.
func run(root, out string) (err error) {
	if root, err = filepath.Abs(root); err != nil {
		return err
	}
	if out, err = filepath.Abs(out); err != nil {
		return err
	}
	files, err := changes(root)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o777); err != nil {
		return err
	}
	replace := map[string]string{}
	for name, text := range files {
		to := ""
		if text != "" {
			to = filepath.Join(out, strings.ReplaceAll(name, "/", "+")+".txt") // hidden from gofmt
			if err := os.WriteFile(to, []byte(text), 0o666); err != nil {
				return err
			}
		}
		replace[filepath.Join(root, name)] = to
	}
	text, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "overlay.json"), text, 0o666)
}

// changes returns the new text of each file that differs in the imitation, by its path relative to
// root. The text of a removed file is empty.
func changes(root string) (map[string]string, error) {
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return nil, err
	}
	module := regexp.MustCompile(`(?m)^module (\S+)`).FindSubmatch(mod)
	if module == nil {
		return nil, fmt.Errorf("the go.mod in %s names no module", root)
	}
	files := map[string]string{pagesDir + "/maclike.go": pagesSource}
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			_, err := os.Stat(filepath.Join(root, name, "go.mod"))
			if err == nil || d.Name() == "testdata" || strings.ContainsAny(d.Name()[:1], "._") {
				return fs.SkipDir
			}
			return nil
		}
		isNative := slices.ContainsFunc(native, func(p string) bool { return strings.HasPrefix(name, p) })
		if isNative || !strings.HasSuffix(name, ".go") {
			return nil
		}
		changed, err := change(root, name, string(module[1]))
		maps.Copy(files, changed)
		return err
	})
	return files, err
}

// change returns the changes that one file needs.
func change(root, name, module string) (map[string]string, error) {
	path := filepath.Join(root, name)
	onLinux, err := builds("linux", path)
	if err != nil {
		return nil, err
	}
	onMac, err := builds("darwin", path)
	if err != nil || (!onLinux && !onMac) {
		return nil, err
	}
	if !onMac {
		return map[string]string{name: ""}, nil
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := rewrite(path, string(old), module, !onLinux)
	if err != nil {
		return nil, err
	}
	if strings.Contains(filepath.Base(name), "_darwin") { // The name is a constraint too.
		dir, base := filepath.Split(name)
		return map[string]string{name: "", dir + strings.Replace(base, "_darwin", "_maclike", 1): text}, nil
	}
	if text == string(old) {
		return nil, nil
	}
	return map[string]string{name: text}, nil
}

// builds reports whether a build for the system includes the file.
func builds(system, path string) (bool, error) {
	c := build.Default
	c.GOOS = system
	c.BuildTags = []string{"slow"} // as in tools/maclike.sh
	return c.MatchFile(filepath.Split(path))
}

// rewrite returns a file's text as the imitation compiles it. If free is true, it also removes the
// build constraint.
func rewrite(path, text, module string, free bool) (string, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return "", err
	}
	type edit struct {
		from, to int
		text     string
	}
	var edits []edit
	offset := fset.File(f.Pos()).Offset
	put := func(from, to token.Pos, text string) { edits = append(edits, edit{offset(from), offset(to), text}) }
	for _, group := range f.Comments {
		for _, c := range group.List {
			if free && c.Pos() < f.Package && constraint.IsGoBuild(c.Text) {
				put(c.Pos(), c.End(), "//")
			}
		}
	}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.ImportSpec:
			if n.Path.Value == `"go.etcd.io/bbolt"` {
				put(f.Name.End(), f.Name.End(), fmt.Sprintf("; import _ %q", module+"/"+pagesDir))
			}
		case *ast.SelectorExpr: // The new expressions mention the old ones, so the imports stay in use.
			switch old := text[offset(n.Pos()):offset(n.End())]; old {
			case "runtime.GOOS":
				put(n.Pos(), n.End(), `min(runtime.GOOS, "darwin")`) // It is still a constant.
			case "os.Getpagesize", "syscall.Getpagesize", "unix.Getpagesize":
				put(n.Pos(), n.End(), "(func() int { _ = "+old+"; return "+pageSize+" })")
			}
		case *ast.BasicLit:
			if strings.HasPrefix(n.Value, `"/proc/`) || strings.HasPrefix(n.Value, `"/dev/shm`) {
				put(n.Pos(), n.Pos()+1, `"/not-on-macos`)
			}
		}
	}
	slices.SortFunc(edits, func(a, b edit) int { return cmp.Compare(b.from, a.from) })
	for _, e := range edits {
		text = text[:e.from] + e.text + text[e.to:]
	}
	return text, nil
}
