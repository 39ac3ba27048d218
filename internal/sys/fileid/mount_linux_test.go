package fileid

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestListsMount(t *testing.T) {
	const table = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n" +
		`21 20 8:2 /host/g.db /my\040data/g.db rw - ext4 /dev/sda2 rw` + "\n"
	assert.True(t, listsMount(table, "/my data/g.db"))
	assert.False(t, listsMount(table, "/my data"))
	assert.False(t, listsMount(table, "/host/g.db"))
}

func TestIsMount(t *testing.T) {
	assert.True(t, IsMount("/proc"))
	assert.False(t, IsMount(t.TempDir()))
	assert.False(t, IsMount("/proc/missing"))
}
