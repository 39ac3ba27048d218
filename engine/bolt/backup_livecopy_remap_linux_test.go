//go:build slow

package bolt

import (
	"bytes"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// TestCopyHold_RemapWhileBeginning remaps the file while a new hold has begun its transaction and
// waits for copyHold.mu. The remap must not wait for that lock, because its holder may be ending
// another transaction, which waits for the remap. The new hold is reported as given up.
func TestCopyHold_RemapWhileBeginning(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	o := config{noCompression: true}
	o.seams.initialMmap = func() int { return 2 << 20 }
	e := openAt(t, path, o)
	h := &e.copies
	begun, written := make(chan error, 1), make(chan error, 1)
	func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		go func() { begun <- buckets.Guarded(h.holdLatest) }()
		waitFor(t, func() bool { return e.handle.DB.Stats().OpenTxN == 1 })
		go func() {
			w := writeOf("a", 0, 1)
			w.Events[0].Bytes = make([]byte, 3<<20)
			written <- commitSteps(e, stepOf(w))
		}()
		waitFor(t, func() bool { return len(written) == 1 })
	}()
	require.NoError(t, <-written)
	require.NoError(t, <-begun)
	require.EqualValues(t, 1, h.state().GivenUp)
	require.Zero(t, h.held.Load())
}

// TestOpen_LimitedAddressSpace opens, copies and vacuums a file with 2 GiB of address space.
func TestOpen_LimitedAddressSpace(t *testing.T) {
	const limited = "SAVEPOINT_TEST_LIMITED"
	if os.Getenv(limited) == "" {
		if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
			t.Skip("the race detector needs more address space")
		}
		child := exec.Command("sh", "-c", `ulimit -v 2097152 && exec "$0" -test.run="^$1\$"`, os.Args[0], t.Name())
		child.Env = append(os.Environ(), limited+"=1", "GOMAXPROCS=2", "MALLOC_ARENA_MAX=1")
		out, err := child.CombinedOutput()
		if err != nil && system.AddressSpace() < 1<<40 {
			t.Skipf("an emulator cannot start this program again, or needs more address space: %s", out)
		}
		require.NoError(t, err, "%s", out)
		return
	}
	path := filepath.Join(t.TempDir(), "game.db")
	e := openAt(t, path, config{journalBytes: 64 << 10})
	for seq := range uint64(2) {
		f, err := os.Open(path)
		require.NoError(t, err)
		waitFor(t, func() bool { return e.copies.state().Now > 0 || e.copies.state().GivenUp > 0 })
		commitBolt(t, e, writeOf("a", seq, 1))
		require.NoError(t, e.journal.checkpoint(nil))
		require.Zero(t, e.copies.state().GivenUp, "the copy is protected")
		require.NoError(t, f.Close())
		_, err = e.Vacuum(t.Context(), 0)
		require.NoError(t, err)
	}
}

// lockedLog collects the log of several goroutines.
type lockedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedLog) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Contains(l.text.Bytes(), []byte(text))
}

// TestCopyHold_CannotBegin checks that a copy that gets no protection is counted and logged.
func TestCopyHold_CannotBegin(t *testing.T) {
	var log lockedLog
	path := filepath.Join(t.TempDir(), "game.db")
	e := openAt(t, path, config{logger: slog.New(slog.NewTextHandler(&log, nil))})
	e.open.Lock()
	e.handle.Margin = math.MaxInt64
	e.open.Unlock()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	waitFor(t, func() bool { return e.copies.state().GivenUp == 1 })
	assert.True(t, log.has(mustRemap))
}

// TestCopyHold_UnforeseenRemap outgrows a small map in one transaction, while several trees are
// held and a reader keeps starting transactions. The write must not wait for the copy to end.
func TestCopyHold_UnforeseenRemap(t *testing.T) {
	var log lockedLog
	path := filepath.Join(t.TempDir(), "game.db")
	o := config{noCompression: true, logger: slog.New(slog.NewTextHandler(&log, nil))}
	o.seams.initialMmap = func() int { return 2 << 20 }
	e := openAt(t, path, o)
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	waitFor(t, func() bool { return e.copies.state().Now == 1 })
	commitBolt(t, e, writeOf("a", 0, 1))
	require.NoError(t, buckets.Guarded(e.copies.holdLatest))
	require.EqualValues(t, 2, e.copies.held.Load())

	written := make(chan error, 1)
	go func() {
		w := writeOf("a", 1, 1)
		w.Events[0].Bytes = make([]byte, 3<<20)
		written <- commitSteps(e, stepOf(w))
	}()
	for len(written) == 0 {
		require.NoError(t, e.view(func(*buckets.Tx) error { return nil }))
	}
	require.NoError(t, <-written)
	waitFor(t, func() bool { return e.copies.state().GivenUp == 2 })
	assert.True(t, log.has(mustRemap))
}
