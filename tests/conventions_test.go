package savepoint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// houseFile is a parsed source file for the TestHouse tests, which enforce coding conventions.
type houseFile struct {
	goFile
	fset *token.FileSet
	tree *ast.File
}

// houseFiles parses the module's files, except tests and examples.
func houseFiles(t *testing.T) []houseFile {
	t.Helper()
	parsedFiles.Lock()
	defer parsedFiles.Unlock()
	if parsedFiles.list != nil {
		return parsedFiles.list
	}
	var files []houseFile
	for _, f := range goFiles(t) {
		if f.test() || strings.HasPrefix(f.path, "examples/") {
			continue
		}
		fset := token.NewFileSet()
		tree, err := parser.ParseFile(fset, filepath.FromSlash(f.path), nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, houseFile{f, fset, tree})
	}
	parsedFiles.list = files
	return files
}

// parsedFiles caches the result of houseFiles, which several tests use.
var parsedFiles struct {
	sync.Mutex
	list []houseFile
}

// eachFunc calls fn with each function and method of the files, and the name of its receiver's type
// or "".
func eachFunc(files []houseFile, fn func(f houseFile, recv string, d *ast.FuncDecl)) {
	for _, f := range files {
		for _, decl := range f.tree.Decls {
			if d, ok := decl.(*ast.FuncDecl); ok {
				recv := ""
				if names := declares(d); d.Recv != nil && len(names) == 1 {
					recv, _, _ = strings.Cut(names[0], ".")
				}
				fn(f, recv, d)
			}
		}
	}
}

// TestHouse_OneReader checks that the engine's Load method, the only Load with four arguments, is
// called only by package machinelog, by engines and by their wrappers.
func TestHouse_OneReader(t *testing.T) {
	engines := []string{"engine/", "admin/", "bench/", "internal/contract/", "internal/erasure/"}
	inReader := 0
	eachFunc(houseFiles(t), func(f houseFile, recv string, d *ast.FuncDecl) {
		wraps := d.Name.Name == "Load" && d.Type.Params.NumFields() == 4
		if wraps || slices.ContainsFunc(engines, func(dir string) bool { return strings.HasPrefix(f.path, dir) }) {
			return
		}
		for n := range ast.Preorder(d) {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 4 {
				if s, ok := call.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Load" {
					assert.Equal(t, "internal/machinelog", f.dir(), "%s: read the log with package machinelog", f.fset.Position(call.Pos()))
					inReader++
				}
			}
		}
	})
	assert.Positive(t, inReader)
}
