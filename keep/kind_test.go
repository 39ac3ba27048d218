package keep_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/keep"
)

// A field that Kind.erase omits would be ignored without any error. The test reads the source,
// because an internal test would make go test compile package cli a second time.
func TestKind_EveryFieldReachesAnyKind(t *testing.T) {
	sources := sourcesInErase(t)
	for field := range reflect.TypeFor[keep.Kind[struct{}]]().Fields() {
		assert.Equal(t, field.Name, sources[field.Name], "Kind.erase must set anyKind.%s from the field of the same name", field.Name)
	}
}

// sourcesInErase maps each field that Kind.erase sets to the field from which it is set. It knows
// two forms: "F: k.F" in a literal, and "if f := k.F; ... { u.F = ... f ... }".
func sourcesInErase(t *testing.T) map[string]string {
	file, err := parser.ParseFile(token.NewFileSet(), "kind.go", nil, parser.SkipObjectResolution)
	require.NoError(t, err)

	sources := map[string]string{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GenDecl:
			return false
		case *ast.FuncDecl:
			return n.Name.Name == "erase"
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok {
				sources[key.Name] = selectedField(n.Value)
			}
		case *ast.IfStmt:
			read, reads := n.Init.(*ast.AssignStmt)
			if !reads {
				break
			}
			for _, statement := range n.Body.List {
				if set, ok := statement.(*ast.AssignStmt); ok && mentions(set.Rhs[0], read.Lhs[0].(*ast.Ident).Name) {
					sources[selectedField(set.Lhs[0])] = selectedField(read.Rhs[0])
				}
			}
		}
		return true
	})
	return sources
}

// selectedField returns F if e has the form x.F, and otherwise "".
func selectedField(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	return ""
}

// mentions reports whether e contains an identifier with the given name.
func mentions(e ast.Expr, name string) bool {
	for n := range ast.Preorder(e) {
		if id, ok := n.(*ast.Ident); ok && id.Name == name {
			return true
		}
	}
	return false
}
