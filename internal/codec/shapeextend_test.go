package codec_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/codec"
)

func TestExtends(t *testing.T) {
	for _, c := range []struct {
		old, now string
		want     bool
	}{
		{"{A:int8}", "{B|A:int64 C:string}", true},
		{"{A:map[int8][]*{B:bool}}", "{A:map[int64][]*{B:bool C:time}}", true},
		{"{A:*#1}", "{A:*#1 B:bool}", true},
		{"(A:bool)", "(A:bool B:bool)", true},
		{`oneof{"a":{X:bool}}`, `oneof{"a":{X:bool Y:bool} "b":{}}`, true},
		{"{A:bool B:bool}", "{A:bool}", false},
		{"(A:bool)", "(B:bool A:bool)", false},
		{"{A:int64}", "{A:int8}", false},
		{"{A:int8}", "{A:float64}", false},
		{"{A:float32}", "{A:float64}", false},
		{"{A:bool}", "{A:*bool}", false},
		{"{A:[2]bool}", "{A:[3]bool}", false},
		{"{A:[2]bool}", "{A:[]bool}", false},
		{"map[key({X:int64})]bool", "map[key({X:int64 Y:int64})]bool", false},
		{"any", `any{"a":{}}`, false},
		{`oneof{"a":{}}`, `oneof{"b":{}}`, false},
		{"{", "{}", false},
	} {
		assert.Equal(t, c.want, codec.Extends(c.now, c.old), "%s to %s", c.old, c.now)
	}
}
