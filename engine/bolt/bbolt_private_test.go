package bolt

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/safeguard"
)

// warningsAtOpen opens and closes a file, and returns the warnings that were logged.
func warningsAtOpen(t *testing.T, path string, c config) string {
	t.Helper()
	var log bytes.Buffer
	c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	e, err := openWith(path, c)
	require.NoError(t, err)
	require.NoError(t, e.Close())
	return log.String()
}

func TestPrivate_RequiredBbolt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	for _, c := range []config{{}, {firstFit: true}, {readOnly: true}} {
		assert.Empty(t, warningsAtOpen(t, path, c))
	}
	mod, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	assert.Contains(t, string(mod), "go.etcd.io/bbolt "+safeguard.TestedVersion+"\n", "update safeguard.TestedVersion")
}

// otherBbolt stands in for the DB of another version of bbolt.
type otherBbolt[Meta, Mmap any] struct {
	metalock Meta
	mmaplock Mmap
	freelist any
}

func TestPrivate_OtherBbolt(t *testing.T) {
	type (
		Pgid   uint64
		Txid   uint64
		shared struct{ allocs map[Pgid]Txid }
		same   = otherBbolt[sync.Mutex, sync.RWMutex]
	)
	list := &shared{map[Pgid]Txid{}}
	path := filepath.Join(t.TempDir(), "test.db")
	for _, c := range []struct {
		name          string
		db            any
		blocks, grows bool
		cause         string
	}{
		{"the same fields", &same{freelist: list}, false, false, ""},
		{"no fields", &struct{}{}, true, true, "DB.metalock is missing"},
		{"no locks", &struct{ freelist any }{list}, true, false, "DB.mmaplock is missing"},
		{"metalock differs", &otherBbolt[int, sync.RWMutex]{metalock: 1, freelist: list}, true, false, "DB.metalock has the unexpected type int"},
		{"mmaplock differs", &otherBbolt[sync.Mutex, *sync.RWMutex]{mmaplock: nil, freelist: list}, true, false, "DB.mmaplock has the unexpected type *sync.RWMutex"},
		{"freelist is nil", &same{}, false, true, "allocs is missing"},
		{"freelist differs", &same{freelist: []Pgid{}}, false, true, "allocs is missing"},
		{"no allocs", &same{freelist: &struct{}{}}, false, true, "allocs is missing"},
		{"embedded nil", &same{freelist: &struct{ *shared }{nil}}, false, true, "allocs is missing"},
		{"allocs is nil", &same{freelist: &shared{}}, false, true, "allocs is nil"},
		{"allocs is a slice", &same{freelist: &struct{ allocs []Txid }{nil}}, false, true, "unexpected type []"},
		{"allocs is inverted", &same{freelist: &struct{ allocs map[Txid]Pgid }{nil}}, false, true, "unexpected type map["},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := warningsAtOpen(t, path, config{seams: seams{inspected: func(any) any { return c.db }}})
			assert.Equal(t, c.blocks, strings.Contains(log, "may block forever"), log)
			assert.Equal(t, c.grows, strings.Contains(log, "may grow"), log)
			assert.Contains(t, log, c.cause)

			clear(list.allocs)
			assert.NotPanics(t, func() {
				safeguard.UnlockAfterPanic(c.db)
				safeguard.NoteGrowth(c.db, 7, 3, 5)
			})
			if !c.grows {
				assert.Equal(t, map[Pgid]Txid{3: 7, 4: 7}, list.allocs)
			}
		})
	}
}
