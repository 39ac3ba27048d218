package threshold

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestNew(t *testing.T) {
	oldDeclared, oldLowered := declared, lowered
	t.Cleanup(func() { declared, lowered = oldDeclared, oldLowered })
	declared = map[string]Threshold{}
	lowered = mustParse(Values{"p.set": 5, "p.tooLow": 1, "p.tooHigh": 500}.String())

	assert.Equal(t, 100, New("p.unset", 100, 2))
	assert.Equal(t, 5, New("p.set", 100, 2))
	assert.Equal(t, 2, New("p.tooLow", 100, 2))
	assert.Equal(t, 100, New("p.tooHigh", 100, 2))
	assert.Equal(t, Threshold{"p.set", 100, 2}, All()[0])
	assert.Len(t, All(), 4)

	assert.Panics(t, func() { New("p.set", 100, 2) })
	assert.Panics(t, func() { mustParse("p.set") })
}
