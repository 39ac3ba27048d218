package repo_test

import (
	"go/ast"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// TestHouse_Syncs checks that no application can skip syncs: only package long turns them off.
func TestHouse_Syncs(t *testing.T) {
	inRoot(t)
	var users []string
	for _, f := range source.Parse(t) {
		for _, imp := range f.Tree.Imports {
			if imp.Path.Value == `"`+root+`/internal/sys/nosync"` {
				assert.Nil(t, imp.Name, "%s: import nosync under its own name", f.Path)
			}
		}
		for n := range ast.Preorder(f.Tree) {
			if s, ok := n.(*ast.SelectorExpr); ok && s.Sel.Name == "Enable" {
				if pkg, ok := s.X.(*ast.Ident); ok && pkg.Name == "nosync" {
					users = append(users, f.Path)
				}
			}
		}
	}
	assert.Equal(t, []string{"internal/test/long/sync.go"}, users)
}
