package codec_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// Encoding an event with plain fields, by value or by pointer, must not allocate, because it
// happens on every Store.Append.
func TestAppend_AllocatesNothing(t *testing.T) {
	type event struct {
		Seat  int
		Card  string
		Cards []string
		At    time.Time
		Deep  struct{ Rows [][]int8 }
	}
	in := event{Seat: 3, Card: "7H", Cards: []string{"a", "b"}, At: time.Unix(5, 6)}
	in.Deep.Rows = [][]int8{{1}, {2, 3}}
	buf := make([]byte, 0, 1000)
	for _, v := range []any{in, &in, played{1, "a", true}, struct{ A int }{5}} {
		assert.Zero(t, testing.AllocsPerRun(100, func() { _, _ = codec.Append(buf, v) }), "%T", v)
	}
}

// The buffers for a large state are reused, even if small values are encoded in between.
func TestEncodes_ReusesLargeBuffers(t *testing.T) {
	if long.Race() {
		t.Skip("a sync.Pool drops values at random")
	}
	large, small := map[int]string{}, &map[int]string{1: "a", 2: "b"}
	for i := range 30_000 {
		large[i] = "twelve bytes"
	}
	want := marshal(t, &large)
	assert.Zero(t, testing.AllocsPerRun(5, func() {
		if !codec.Encodes(&large, want) || codec.Encodes(small, want) {
			t.Error("wrong result")
		}
	}))
}
