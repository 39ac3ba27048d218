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
// two forms: "F: k.F" and "F: convert(k.F)" in a literal.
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
		}
		return true
	})
	return sources
}

// selectedField returns F if e has the form x.F or f(x.F), and otherwise "".
func selectedField(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok && len(call.Args) == 1 {
		e = call.Args[0]
	}
	if s, ok := e.(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	return ""
}
