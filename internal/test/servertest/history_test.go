package servertest

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLinearize(t *testing.T) {
	first, hash := call{what: "a", start: 10, end: 20}, after(0, "a")
	for name, c := range map[string]struct {
		other call
		want  string
	}{
		"old state during the write": {call{start: 15, end: 30}, ""},
		"new state during the write": {call{start: 5, end: 15, n: 1, hash: hash}, ""},
		"next write":                 {call{what: "b", start: 5, end: 30, n: 1, hash: hash}, ""},
		"old state after the write":  {call{start: 25, end: 30}, "ended before"},
		"new state before the write": {call{start: 1, end: 5, n: 1, hash: hash}, "ended before"},
		"two writes on one state":    {call{what: "b", start: 10, end: 20}, "should have seen"},
		"state that nobody wrote":    {call{start: 25, end: 30, n: 1, hash: after(0, "b")}, "should have seen"},
		"write that nobody made":     {call{start: 25, end: 30, n: 2, hash: hash}, "should have seen"},
	} {
		if err := linearize([]call{c.other, first}); c.want == "" {
			assert.NoError(t, err, name)
		} else {
			assert.ErrorContains(t, err, c.want, name)
		}
	}
}
