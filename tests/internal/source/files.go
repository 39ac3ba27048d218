// Package source lists and parses the Go files of the root module, whose directory must be the
// working directory.
package source

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// File is a Go file of the root module, outside testdata. Its path is slash-separated and
// relative to the root.
type File struct {
	Path    string
	Pkg     string
	Imports []string
}

// Dir returns the file's directory.
func (f File) Dir() string { return path.Dir(f.Path) }

// Test reports whether the file is a test file.
func (f File) Test() bool { return strings.HasSuffix(f.Path, "_test.go") }

// InRoot reports whether the file is in the module's root directory.
func (f File) InRoot() bool { return f.Dir() == "." }

// Files parses the package clause and the imports of every Go file of the root module.
func Files(t *testing.T) []File {
	t.Helper()
	var files []File
	Walk(t, func(name string) {
		if !strings.HasSuffix(name, ".go") || slices.Contains(strings.Split(name, "/"), "testdata") || inOtherModule(name) {
			return
		}
		text, err := os.ReadFile(filepath.FromSlash(name))
		require.NoError(t, err)
		parsed, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
		require.NoError(t, err)
		files = append(files, File{
			Path: name, Pkg: parsed.Name.Name, Imports: importPaths(parsed),
		})
	})
	require.NotEmpty(t, files)
	return files
}

func importPaths(f *ast.File) []string {
	set := map[string]bool{}
	for _, s := range f.Imports {
		if p, err := strconv.Unquote(s.Path.Value); err == nil {
			set[p] = true
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// inOtherModule reports whether a directory above the file, short of the root, has a go.mod of its
// own.
func inOtherModule(name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if _, err := os.Stat(filepath.Join(filepath.FromSlash(dir), "go.mod")); err == nil {
			return true
		}
	}
	return false
}

// Walk calls fn with the slash-separated path of every file in the tree, except build output and
// git's own files.
func Walk(t *testing.T, fn func(name string)) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == ".git" || name == "bin" || name == "_artifacts"):
			return filepath.SkipDir
		case !d.IsDir():
			fn(filepath.ToSlash(name))
		}
		return nil
	})
	require.NoError(t, err)
}

// Parsed is a parsed source file.
type Parsed struct {
	File
	Fset *token.FileSet
	Tree *ast.File
}

// Parse parses the module's files, except tests and examples.
func Parse(t *testing.T) []Parsed {
	t.Helper()
	parsedFiles.Lock()
	defer parsedFiles.Unlock()
	if parsedFiles.list != nil {
		return parsedFiles.list
	}
	var files []Parsed
	for _, f := range Files(t) {
		if f.Test() || strings.HasPrefix(f.Path, "examples/") {
			continue
		}
		fset := token.NewFileSet()
		tree, err := parser.ParseFile(fset, filepath.FromSlash(f.Path), nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, Parsed{f, fset, tree})
	}
	parsedFiles.list = files
	return files
}

// parsedFiles caches the result of Parse, which several tests use.
var parsedFiles struct {
	sync.Mutex
	list []Parsed
}
