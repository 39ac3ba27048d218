package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// putSegment stores consecutive changes as a segment of g, and returns it.
func putSegment(t testing.TB, to Target, g *continuous.Generation, changes ...engine.Change) continuous.Segment {
	var p packed
	for i := range changes {
		p.add(&changes[i])
	}
	require.NoError(t, p.encode())
	require.NoError(t, to.Put(t.Context(), g.Object(p.Name()), p.object))
	return p.Segment
}
