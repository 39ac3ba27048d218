package fileid

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestIsMount(t *testing.T) {
	assert.True(t, IsMount("/proc"))
	assert.False(t, IsMount(t.TempDir()))
	assert.False(t, IsMount("/proc/missing"))
}
