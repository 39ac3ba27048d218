package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// TestHouse_LogKeys checks that no call of a logger repeats a key, or uses one of those that slog
// adds. A reader of JSON would keep only one of the two values.
func TestHouse_LogKeys(t *testing.T) {
	inRoot(t)
	fset := token.NewFileSet()
	source.Walk(t, func(name string) {
		if path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") {
			return
		}
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for n := range ast.Preorder(file) {
			call, ok := n.(*ast.CallExpr)
			if !ok || loggedBy(call) == nil {
				continue
			}
			taken := []string{slog.TimeKey, slog.LevelKey, slog.MessageKey, slog.SourceKey}
			for pair := range slices.Chunk(call.Args[slices.Index(call.Args, loggedBy(call))+1:], 2) {
				if literal, ok := pair[0].(*ast.BasicLit); ok {
					key, _ := strconv.Unquote(literal.Value)
					assert.NotContains(t, taken, key, "%v: choose another key", fset.Position(literal.Pos()))
					taken = append(taken, key)
				}
			}
		}
	})
}
