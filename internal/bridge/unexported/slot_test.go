package unexported_test

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/bridge/unexported"
)

type secret = unexported.Slot[string]

type Public struct{ secret }

func TestSlot(t *testing.T) {
	var p, other Public
	unexported.Set(&p.secret, "value")
	assert.Equal(t, "value", unexported.Get[string](p))
	assert.Equal(t, "value", unexported.Get[string](struct{ *Public }{&p}), "through a wrapper")
	assert.Empty(t, unexported.Get[string](other))
}

func TestSlot_ExportsNothing(t *testing.T) {
	assert.Zero(t, reflect.TypeFor[*Public]().NumMethod())
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Public]()) {
		assert.False(t, f.IsExported(), f.Name)
	}
}
