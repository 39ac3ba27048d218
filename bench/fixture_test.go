package bench_test

import (
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// All rows play the game of the reference load.
type (
	match = reference.Match
	kind  = savepoint.Kind[match]
	store = savepoint.Store[match]
)

// sized returns the full size of a benchmark, or a tenth of it with -short.
func sized(full int) int {
	if testing.Short() {
		return full / 10
	}
	return full
}

func gameIDs(games int) []string {
	ids := make([]string, games)
	for i := range ids {
		ids[i] = fmt.Sprintf("match-%05d", i)
	}
	return ids
}

// randomMoves returns moves to cycle through, so that generating them is not timed. Their number is
// prime, so each game gets different ones.
var randomMoves = sync.OnceValue(func() []savepoint.Event[match] {
	random := rand.New(rand.NewPCG(1, 2))
	moves := make([]savepoint.Event[match], 4093)
	for i := range moves {
		moves[i] = reference.NewMove(random)
	}
	return moves
})

// withDB opens the file at path for the duration of fn. The log is discarded, because it would
// appear between the rows. Verification and the snapshots for Close are off, because their work in
// the background would make the counters depend on how long a row takes.
func withDB(b *testing.B, path string, o savepoint.Options, k kind, fn func(s *store)) {
	o.Logger = slog.New(slog.DiscardHandler)
	o.NoVerify = true
	o.Snapshot.OnClose = savepoint.Off
	db, err := savepoint.Open(path, &o)
	require.NoError(b, err)
	defer func() { require.NoError(b, db.Close()) }()
	s, err := savepoint.Register(db, k)
	require.NoError(b, err)
	fn(s)
}

// A file is a closed database whose games all have the same number of moves.
type file struct {
	path  string
	ids   []string
	start time.Time
}

// newFile plays the games in turns. Under Hybrid, a game has a snapshot after every 100th move.
func newFile(b *testing.B, games, moves int, k kind) file {
	f := file{
		path:  filepath.Join(b.TempDir(), "game.db"),
		ids:   gameIDs(games),
		start: time.Now().Add(-time.Minute),
	}
	var seq atomic.Int64
	o := savepoint.Options{
		Now:      func() time.Time { return f.timeOf(int(seq.Load())) },
		Snapshot: savepoint.SnapshotPolicy{Events: 100},
	}
	events := randomMoves()
	withDB(b, f.path, o, k, func(s *store) {
		acks := make([]*savepoint.Ack, games)
		for turn := range moves {
			seq.Add(1)
			for i, id := range f.ids {
				acks[i] = s.Go(b.Context(), id, events[(turn*games+i)%len(events)])
			}
			if k.Strategy == savepoint.SnapshotOnly {
				require.NoError(b, s.DB().Flush(b.Context()))
			}
			for _, ack := range acks {
				require.NoError(b, ack.Err())
			}
		}
	})
	return f
}

// timeOf returns the time at which each game stored its record seq.
func (f file) timeOf(seq int) time.Time {
	return f.start.Add(time.Duration(seq) * 100 * time.Millisecond)
}

// inRounds divides b.N operations into rounds of at most size, and calls round for each with a new
// copy of the file. Neither the file nor the cost of an operation can then grow with b.N. Only what
// round passes to timed is measured.
func (f file) inRounds(b *testing.B, k kind, size int, round func(s *store, n int)) {
	b.StopTimer()
	path := filepath.Join(b.TempDir(), "game.db")
	for left := b.N; left > 0; left -= size {
		copyFile(b, f.path, path)
		withDB(b, path, savepoint.Options{}, k, func(s *store) { round(s, min(left, size)) })
		require.NoError(b, os.Remove(path))
	}
}

func timed(b *testing.B, fn func()) {
	b.StartTimer()
	defer b.StopTimer()
	fn()
}

// copyFile copies a file and syncs the copy.
func copyFile(b *testing.B, from, to string) {
	src, err := os.Open(from)
	require.NoError(b, err)
	defer src.Close()
	dst, err := os.Create(to)
	require.NoError(b, err)
	defer dst.Close()
	// Hide the file's other methods, with which some file systems would share the blocks instead.
	_, err = io.Copy(struct{ io.Writer }{dst}, src)
	require.NoError(b, err)
	require.NoError(b, dst.Sync())
}

// reportRate reports how many things were done per second of measured time.
func reportRate(b *testing.B, n int, things string) {
	b.ReportMetric(float64(n)/b.Elapsed().Seconds(), things+"/s")
}
