package callback

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAsInRoot(t *testing.T) {
	for _, pkg := range []string{"core", "assembly", "feature/timers"} {
		assert.Equal(t, module+".(*T).Run.func1", asInRoot(module+"/internal/"+pkg+".(*T).Run.func1"))
	}
	for _, name := range []string{
		module + "/internal/feature/timers/scheduler.Run",
		module + "/internal/codec.Marshal",
		"core.Play",
	} {
		assert.Equal(t, name, asInRoot(name))
	}
}
