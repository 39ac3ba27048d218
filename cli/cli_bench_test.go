package cli_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// playedFile returns the path of a file with the given number of machines and records per machine.
func playedFile(b *testing.B, machines, records int) (path string) {
	b.Helper()
	return playedWith(b, scores, machines, records, func(n int) savepoint.Event[score] { return won{n / records % 7} })
}

// playedWith is like playedFile for any kind. move returns the file's nth move.
func playedWith[S any](b *testing.B, kind savepoint.Kind[S], machines, records int, move func(n int) savepoint.Event[S]) (path string) {
	b.Helper()
	path = filepath.Join(b.TempDir(), "scores.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(b, err)
	s, err := savepoint.Register(db, kind)
	require.NoError(b, err)
	var last *savepoint.Ack
	for m := range machines {
		id := fmt.Sprintf("game-%07d", m)
		for n := range records {
			last = s.Go(b.Context(), id, move(m*records+n), savepoint.By("ann"))
		}
	}
	require.NoError(b, last.Err())
	require.NoError(b, db.Close())
	return path
}

// size returns the full size of a benchmark, or a hundredth of it with -short.
func size(full int) int {
	if testing.Short() {
		return full / 100
	}
	return full
}

// firstWrite records the time of the first output.
type firstWrite struct {
	at    time.Time
	bytes int64
}

func (w *firstWrite) Write(b []byte) (int, error) {
	if w.at.IsZero() {
		w.at = time.Now()
	}
	w.bytes += int64(len(b))
	return len(b), nil
}

func runs(b *testing.B, to io.Writer, args ...string) {
	b.Helper()
	var errs strings.Builder
	require.Zero(b, cli.Run(context.Background(), args, nil, to, &errs, cli.Kind(scores)), "%v: %s", args, &errs)
}

// BenchmarkLs lists 100,000 machines, or the number in LS_MACHINES. first-ms is the time to the
// first output.
func BenchmarkLs(b *testing.B) {
	machines, err := strconv.Atoi(cmp.Or(os.Getenv("LS_MACHINES"), "100000"))
	require.NoError(b, err)
	path := playedFile(b, size(machines), 1)
	for _, flags := range []string{"", "-json", "-recent=10"} {
		b.Run("flags="+flags, func(b *testing.B) {
			args, first := []string{"ls", path}, time.Duration(0)
			if flags != "" {
				args = append(args, flags)
			}
			for b.Loop() {
				began, w := time.Now(), firstWrite{}
				runs(b, &w, args...)
				first += w.at.Sub(began)
			}
			b.ReportMetric(float64(first.Microseconds())/1000/float64(b.N), "first-ms")
		})
	}
}

// BenchmarkExport prints the 1,000,000 records of 2,000 machines.
func BenchmarkExport(b *testing.B) {
	records := size(1_000_000)
	path := playedFile(b, records/500, 500)
	for b.Loop() {
		runs(b, io.Discard, "export", path)
	}
	b.ReportMetric(float64(records)*float64(b.N)/b.Elapsed().Seconds(), "records/s")
}

// BenchmarkImport imports the export of 50,000 moves into a new file. The case "play" makes the same
// moves instead.
func BenchmarkImport(b *testing.B) {
	records := size(50_000)
	for _, unrecorded := range []bool{false, true} {
		for _, moves := range []int{5, records} {
			kind := savepoint.Kind[benchBoard]{Name: "board", Events: savepoint.Events[benchBoard]{"put": benchMove{}}, Unrecorded: unrecorded}
			play := func(b *testing.B) string {
				return playedWith(b, kind, records/moves, moves, func(n int) savepoint.Event[benchBoard] { return benchMove{n % 64, n % 13} })
			}
			run := func(b *testing.B, to io.Writer, args ...string) {
				require.Zero(b, cli.Run(b.Context(), args, nil, to, io.Discard, cli.Kind(kind)))
			}
			name := fmt.Sprintf("unrecorded=%t/moves=%d/", unrecorded, moves)
			b.Run(name+"play", func(b *testing.B) {
				for b.Loop() {
					play(b)
				}
			})
			b.Run(name+"import", func(b *testing.B) {
				var export bytes.Buffer
				run(b, &export, "export", play(b))
				lines := filepath.Join(b.TempDir(), "boards.jsonl")
				require.NoError(b, os.WriteFile(lines, export.Bytes(), 0o600))
				for b.Loop() {
					run(b, io.Discard, "import", filepath.Join(b.TempDir(), "boards.db"), lines)
				}
			})
		}
	}
}

type benchBoard struct {
	Turn  int
	Cells [64]int
}

type benchMove struct{ Cell, Value int }

func (p benchMove) Apply(b *benchBoard, _ savepoint.Meta) error {
	b.Turn++
	b.Cells[p.Cell] = p.Value
	return nil
}

// BenchmarkShow shows a machine with 10,000 records, at its latest record and at one in the middle,
// where no snapshot remains.
func BenchmarkShow(b *testing.B) {
	path := playedFile(b, 1, 10_000)
	for _, at := range []string{"10000", "5000"} {
		b.Run("at="+at, func(b *testing.B) {
			for b.Loop() {
				runs(b, io.Discard, "show", path, "game-0000000", "-at", at)
			}
		})
	}
}
