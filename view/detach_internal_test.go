package view

import (
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type (
	seat struct {
		Hand []int
		Next *seat
	}
	embedded struct{ Notes []string }
	plain    struct {
		embedded
		Me      *seat
		Seats   []*seat
		ByName  map[string][2][]int
		Doc     any
		At      *time.Time
		Empty   []int
		Nothing func()
		round   int
	}
)

func newPlain() plain {
	me := &seat{Hand: []int{1}}
	me.Next = me
	return plain{embedded: embedded{[]string{"a"}}, Me: me, Seats: []*seat{me}, ByName: map[string][2][]int{"ann": {{2}}},
		Doc: map[string]any{"list": []any{seat{Hand: []int{3}}}}, At: new(time.Unix(4, 0)), Empty: []int{}, round: 5}
}

func TestDetach(t *testing.T) {
	original := newPlain()
	got, err := detach(original)
	require.NoError(t, err)
	original.Notes[0] = "b"
	original.Me.Hand[0]++
	original.Seats[0] = nil
	original.ByName["ann"][0][0]++
	original.Doc.(map[string]any)["list"].([]any)[0].(seat).Hand[0]++
	*original.At = time.Time{}
	assert.Equal(t, newPlain(), got)
	assert.Same(t, got.Me, got.Seats[0])
	assert.Same(t, got.Me, got.Me.Next)
}

func TestDetach_NotPlainData(t *testing.T) {
	cycle := map[string]any{}
	cycle["a"], cycle["b"] = cycle, cycle
	for want, value := range map[string]any{
		"it contains a func()":                     func() {},
		"it contains a chan int":                   []chan int{make(chan int)},
		"it has an unexported field of type []int": struct{ hand []int }{[]int{1}},
		"it points to a errors.errorString":        io.EOF,
		"which has unexported fields":              &struct{ Mu sync.Mutex }{},
		"it is nested too deeply":                  cycle,
	} {
		_, err := detach(value)
		assert.ErrorContains(t, err, want)
	}
}

func TestDetach_ManyPointers(t *testing.T) {
	var once []*int
	for i := range 10 {
		once = append(once, &i)
	}
	got, err := detach([2][]*int{once, once})
	require.NoError(t, err)
	for i := range once {
		assert.NotSame(t, once[i], got[0][i])
		assert.Same(t, got[0][i], got[1][i])
		assert.Equal(t, i, *got[0][i])
	}
}
