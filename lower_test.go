package savepoint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// The compiler checks the conversions, but not that these literals name every field.
func TestLower_CopiesEveryField(t *testing.T) {
	options, recover := reflect.TypeFor[Options]().NumField(), reflect.TypeFor[RecoverOptions]().NumField()
	want := map[string]int{"Options": options, "config.Options": options, "recovery.RecoverOptions": recover}
	file, err := parser.ParseFile(token.NewFileSet(), "lower.go", nil, 0)
	require.NoError(t, err)
	have := map[string]int{}
	for n := range ast.Preorder(file) {
		if lit, ok := n.(*ast.CompositeLit); ok && want[types.ExprString(lit.Type)] > 0 {
			have[types.ExprString(lit.Type)] = len(lit.Elts)
		}
	}
	require.Equal(t, want, have)
}
