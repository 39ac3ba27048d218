package swarm

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// An import loses the declaration of a withdrawn rule only for recorded moves; see docs/CAVEATS.md.
func TestModel_ImportExcusesOnlyRecordedMoves(t *testing.T) {
	s := &setup{release: release{Version: 1, Previous: 1, Undeclared: true}}
	for _, recorded := range []bool{false, true} {
		r := record{Move: move{Name: "double"}, ByUpdate: true, Recorded: recorded}
		assert.Equal(t, recorded, s.mayDiverge(&machine{Records: []record{r}}), "recorded: %t", recorded)
	}
}
