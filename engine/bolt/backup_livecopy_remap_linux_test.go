package bolt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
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
		go func() { begun <- guarded(h.holdLatest) }()
		waitFor(t, func() bool { return e.handle.db.Stats().OpenTxN == 1 })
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
