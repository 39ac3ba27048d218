package savepoint_test

import (
	"fmt"
	"go/ast"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// TestLimit_SameWords finds every field named Limit in the root package. All must have the same
// comment, except in Query, where Limit is the size of a page. Their types must be listed here.
// TestLimit_ZeroIsAll tests the documented behavior.
func TestLimit_SameWords(t *testing.T) {
	var found []string
	for _, f := range houseFiles(t) {
		if !f.inRoot() {
			continue
		}
		ast.Inspect(f.tree, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			st, ok := spec.Type.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range st.Fields.List {
				if len(field.Names) == 1 && field.Names[0].Name == "Limit" {
					found = append(found, spec.Name.Name)
					if spec.Name.Name == "Query" {
						assert.Contains(t, field.Doc.Text(), "records in a page; 0 means 100")
					} else {
						assert.Contains(t, field.Comment.Text(), "at most this many; 0 = all", spec.Name.Name)
					}
				}
			}
			return true
		})
	}
	slices.Sort(found)
	assert.Equal(t, []string{"EventRange", "ListOptions", "Query", "SnapshotRange"}, found, "add a new one to TestLimit_ZeroIsAll")
}

// TestLimit_ZeroIsAll reads more than a page of machines, records and snapshots with Limit 0. All
// are returned, although a Query returns them in pages.
func TestLimit_ZeroIsAll(t *testing.T) {
	const n = 250
	ctx := t.Context()
	k := tableKind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 1, Keep: -1}
	s, err := savepoint.Register(open(t, savepoint.Memory, nil), k)
	require.NoError(t, err)
	note(t, s, "g", n)
	var records, snapshots, machines, queried int
	for _, err := range s.Events(ctx, "g", savepoint.EventRange{}) {
		require.NoError(t, err)
		records++
	}
	snapshots = len(infos(t, s, "g", savepoint.SnapshotRange{}))
	for i := range n {
		note(t, s, fmt.Sprint("m", i), 1)
	}
	for _, err := range s.List(ctx, savepoint.ListOptions{}) {
		require.NoError(t, err)
		machines++
	}
	for q := (savepoint.Query{}); ; {
		page, err := s.Query(ctx, q)
		require.NoError(t, err)
		queried += len(page.Records)
		if q.Cursor = page.Next; q.Cursor == "" {
			break
		}
	}
	assert.Equal(t, []int{n, n + 1, n + 1, 2 * n}, []int{records, snapshots, machines, queried}, "records, snapshots with the base, machines, queried")
}
