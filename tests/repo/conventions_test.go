package repo_test

import (
	"go/ast"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// eachFunc calls fn with each function and method of the files, and the name of its receiver's type
// or "".
func eachFunc(files []source.Parsed, fn func(f source.Parsed, recv string, d *ast.FuncDecl)) {
	for _, f := range files {
		for _, decl := range f.Tree.Decls {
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
	inRoot(t)
	engines := []string{"engine/", "admin/", "internal/storage/contract/", "internal/storage/erasure/", "internal/test/faulty/"}
	inReader := 0
	eachFunc(source.Parse(t), func(f source.Parsed, recv string, d *ast.FuncDecl) {
		wraps := d.Name.Name == "Load" && d.Type.Params.NumFields() == 4
		if wraps || slices.ContainsFunc(engines, func(dir string) bool { return strings.HasPrefix(f.Path, dir) }) {
			return
		}
		for n := range ast.Preorder(d) {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 4 {
				if s, ok := call.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Load" {
					assert.Equal(t, "internal/storage/machinelog", f.Dir(), "%s: read the log with package machinelog", f.Fset.Position(call.Pos()))
					inReader++
				}
			}
		}
	})
	assert.Positive(t, inReader)
}
