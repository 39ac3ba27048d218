package codec_test

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/codec"
)

func TestPlaces(t *testing.T) {
	type seat struct{ Cards []string }
	type table struct {
		Seats map[string]*seat
		Pins  map[int]bool
		Any   any
	}
	of := func(key string, pin int) table {
		return table{map[string]*seat{"ann": {[]string{"", key}}, key: {}}, map[int]bool{pin: true}, map[string]any{key: 1}}
	}
	for _, key := range []string{"Cards", "a: b != c", `"]`, "", "7", "a b", "\n"} {
		lines := codec.Diff(of(key, 1), of(key+"x", 2), 10)
		assert.ElementsMatch(t, []string{"Any", "Pins[...]", "Seats[...]", "Seats[...].Cards[1]"},
			codec.Places(codec.Shape(reflect.TypeFor[table]()), lines), "%q", lines)
		assert.Equal(t, []string{"(state)"}, codec.Places("", lines))
	}
	assert.Equal(t, []string{"(state)", "no document"}, codec.Places("int64", append(codec.Diff(1, 2, 1), "no document")))
}
