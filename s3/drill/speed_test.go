//go:build unix

package drill

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// latency is added to each request to make MinIO resemble a remote store.
const latency = 30 * time.Millisecond

// remoteSite returns a site with the default lease behind a proxy with latency.
func remoteSite(b *testing.B) (*site, *proxy) {
	s := newSite(b, miniotest.Start(b), "BACKUP_LEASE_SECONDS=")
	p := s.proxy(latency)
	s.env = append(s.env, through(p.endpoint)...)
	return s, p
}

// size returns full, or short with the flag -short.
func size(short, full int) int {
	if testing.Short() {
		return short
	}
	return full
}

var segmentPosition = regexp.MustCompile(`/log/\d+-\d+-p(\d+)-`)

// BenchmarkTimeToBucket measures the time from a move's acknowledgement until the store has
// confirmed a segment that contains it. An operation is one second of play at about 100 moves a
// second, so use -benchtime 120x to include the backup's housekeeping.
func BenchmarkTimeToBucket(b *testing.B) {
	s, p := remoteSite(b)
	srv := s.start("server", s.newDisk())
	srv.play()
	for b.Loop() {
		time.Sleep(time.Second)
	}
	srv.rest()
	srv.awaitStored()

	moves := srv.reported().moves(move.acknowledged)
	slices.SortFunc(moves, func(a, b move) int { return int(a.Pos) - int(b.Pos) })
	var delays []time.Duration
	exchanges, _ := p.take()
	for _, e := range exchanges {
		match := segmentPosition.FindStringSubmatch(e.Path)
		if match == nil || e.Method != http.MethodPut || e.Status != http.StatusOK {
			continue
		}
		pos, err := strconv.ParseUint(match[1], 10, 64)
		require.NoError(b, err)
		for len(delays) < len(moves) && moves[len(delays)].Pos <= pos {
			delays = append(delays, e.Ended.Sub(moves[len(delays)].Ended))
		}
	}
	require.Equal(b, len(moves), len(delays), "moves in the bucket")
	slices.Sort(delays)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(len(moves))/b.Elapsed().Seconds(), "moves/s")
	for unit, percent := range map[string]int{"p50-ms": 50, "p99-ms": 99, "max-ms": 100} {
		b.ReportMetric(float64(delays[(len(delays)-1)*percent/100].Milliseconds()), unit)
	}
}

// BenchmarkAppend compares two servers, with and without BACKUP_URL, which take turns. In each
// turn 64 players append as fast as they can. The processor time is the server's own, up to the
// point where the backup has caught up; the rate also suffers if MinIO uses the same cores.
func BenchmarkAppend(b *testing.B) {
	s, _ := remoteSite(b)
	type side struct {
		*server
		name      string
		took, cpu time.Duration
	}
	with := &side{server: s.start("with", s.newDisk()), name: "with"}
	without := &side{server: s.start("without", s.newDisk(), withoutBackup...), name: "without"}
	moves := size(2_000, 100_000)
	turns := []*side{with, without}
	for b.Loop() {
		for _, turn := range turns {
			before := turn.do(request{Do: "rest"}).CPU
			turn.took += turn.do(request{Do: "append", Count: moves}).Took
			if turn == with {
				turn.awaitStored()
			}
			turn.cpu += turn.do(request{Do: "rest"}).CPU - before
		}
		slices.Reverse(turns)
	}
	total := float64(moves * b.N)
	b.ReportMetric(0, "ns/op")
	for _, turn := range turns {
		b.ReportMetric(total/turn.took.Seconds(), turn.name+"-moves/s")
		b.ReportMetric(float64(turn.cpu.Microseconds())/total, turn.name+"-cpu-µs/move")
	}
	b.ReportMetric(100*(1-without.took.Seconds()/with.took.Seconds()), "%slower")
	b.ReportMetric(100*(with.cpu.Seconds()/without.cpu.Seconds()-1), "%more-cpu")
}

// BenchmarkRestore measures the restore of a full copy and the log after it, by the savepoint
// command. It also reports how long Open then takes on an empty disk.
func BenchmarkRestore(b *testing.B) {
	s, p := remoteSite(b)
	path := s.newDisk()
	srv := s.start("before the backup", path, withoutBackup...)
	srv.do(request{Do: "append", Count: size(10_000, 500_000)})
	require.NoError(b, srv.close())
	srv = s.start("server", path)
	for range size(2, 40) {
		srv.do(request{Do: "append", Count: 100})
		srv.awaitStored()
	}
	require.NoError(b, srv.close())

	p.take()
	for b.Loop() {
		path = s.newDisk()
		out, code := s.savepoint("restore", path)
		require.Zero(b, code, out)
	}
	exchanges, peak := p.take()
	b.ReportMetric(float64(len(exchanges))/float64(b.N), "requests/op")
	b.ReportMetric(float64(peak), "parallel-requests")
	info, err := os.Stat(path)
	require.NoError(b, err)
	b.ReportMetric(float64(info.Size())/(1<<20), "file-MiB")

	opened := s.launch("replacement", s.newDisk()).reply()
	require.NoError(b, opened.Err.err())
	b.ReportMetric(opened.Took.Seconds(), "open-s")
}

// BenchmarkUpload counts the PUTs and bytes that steady play costs, and compares the bytes with the
// growth of the file's used pages. An operation is one second of play. A full copy is due every
// minute instead of every hour, so use -benchtime 130x to include two of them.
func BenchmarkUpload(b *testing.B) {
	for _, c := range []struct{ rate, delay int }{{100, 1}, {1000, 1}, {100, 5}} {
		b.Run(fmt.Sprintf("rate=%d/delay=%ds", c.rate, c.delay), func(b *testing.B) {
			s, p := remoteSite(b)
			srv := s.start("server", s.newDisk(), fmt.Sprint("BACKUP_DELAY_SECONDS=", c.delay), "BACKUP_INTERVAL_SECONDS=60")
			before := srv.do(request{Do: "used"}).Used
			p.take()
			for b.Loop() {
				srv.do(request{Do: "append", Count: c.rate, Pause: time.Second / time.Duration(c.rate)})
			}
			require.NoError(b, srv.close())
			exchanges, _ := p.take()
			dropped := append([]string{"SAVEPOINT_DROP=backup:s3://" + backupBucket + "/" + prefix}, withoutBackup...)
			grown := float64(s.start("reader", srv.path, dropped...).do(request{Do: "used"}).Used - before)

			var puts, chunks, sent, chunkBytes float64
			for _, e := range exchanges {
				sent += float64(e.Sent)
				switch {
				case e.Method != http.MethodPut:
				case strings.Contains(e.Path, "/chunks/"):
					chunks++
					chunkBytes += float64(e.Sent)
				default:
					puts++
				}
			}
			intervals := b.Elapsed().Seconds() / float64(c.delay)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(puts/intervals, "PUTs/interval")
			b.ReportMetric(chunks, "chunk-PUTs")
			b.ReportMetric((float64(len(exchanges))-puts-chunks)/intervals, "other-requests/interval")
			b.ReportMetric(sent/grown, "uploaded/stored")
			b.ReportMetric(chunkBytes/grown, "chunks/stored")
		})
	}
}
