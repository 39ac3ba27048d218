//go:build slow

package write_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type (
	canvas struct{ Bits uint32 }
	aimed  struct{ At [1]float32 }
)

func (e aimed) Apply(c *canvas, _ savepoint.Meta) error {
	c.Bits = math.Float32bits(e.At[0])
	return nil
}

var canvases = savepoint.Kind[canvas]{Name: "canvas", Events: savepoint.Events[canvas]{"aimed": aimed{}}, Unrecorded: true}

// Decoding changes a signaling NaN of type float32 to a quiet one.
func TestArrayEvent_SameAsInAReplay(t *testing.T) {
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, canvases)
	for range 10 {
		dbtest.AppendAll(t, s, "a", aimed{})
	}
	dbtest.AppendAll(t, s, "a", aimed{[1]float32{math.Float32frombits(0x7f800001)}})
	records := dbtest.Records(t, s, "a")
	stored := records[len(records)-1].Event.(aimed)
	assert.Equal(t, math.Float32bits(stored.At[0]), dbtest.Load(t, s, "a").Value.Bits)
}
