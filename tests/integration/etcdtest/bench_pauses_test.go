//go:build unix

package etcdtest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/etcd"
)

type (
	rally  struct{ Strokes int }
	stroke struct{}
)

func (stroke) Apply(r *rally, _ savepoint.Meta) error { r.Strokes++; return nil }

// BenchmarkPauses measures the moves of six games in the five seconds after a fault of a cluster
// with three members. For an outage, those begin when the cluster has a leader again. With Shared,
// the games are on three servers. Run it with -benchtime 1x.
func BenchmarkPauses(b *testing.B) {
	for _, fault := range []string{"none", "paused follower", "paused leader", "killed leader", "outage"} {
		for _, shared := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/Shared=%t", fault, shared), func(b *testing.B) {
				members := startMembers(b, 3)
				awaitLeader(b, members)
				servers := openServers(b, members, shared)
				rallyFor(b, servers, time.Second)
				switch leader := awaitLeader(b, members); fault {
				case "paused follower":
					require.NoError(b, members[(leader+1)%3].process.Process.Signal(syscall.SIGSTOP))
				case "paused leader":
					require.NoError(b, members[leader].process.Process.Signal(syscall.SIGSTOP))
				case "killed leader":
					members[leader].kill()
				case "outage":
					for _, m := range members {
						m.kill()
					}
					time.Sleep(17 * time.Second)
					for _, m := range members {
						m.start(b)
					}
					awaitLeader(b, members)
				}
				took := rallyFor(b, servers, 5*time.Second)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(took[len(took)/2].Seconds()*1e3, "median-ms")
				b.ReportMetric(slices.Max(took).Seconds()*1e3, "slowest-ms")
			})
		}
	}
}

func openServers(b *testing.B, members []*member, shared bool) (servers []*savepoint.Store[rally]) {
	for len(servers) == 0 || (shared && len(servers) < 3) {
		e, err := etcd.Open(b.Context(), connect(b, addrsOf(members)...), etcd.Options{Shared: shared})
		require.NoError(b, err)
		db, err := savepoint.Open("shard", &savepoint.Options{Engine: e, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(b, err)
		b.Cleanup(func() { db.Close() })
		games, err := savepoint.Register(db, savepoint.Kind[rally]{Name: "rally", Events: savepoint.Events[rally]{"stroke": stroke{}}, Unrecorded: true})
		require.NoError(b, err)
		servers = append(servers, games)
	}
	return servers
}

// awaitLeader returns the index of the leader.
func awaitLeader(b *testing.B, members []*member) int {
	client := connect(b, addrsOf(members)...)
	for i := 0; ; i = (i + 1) % len(members) {
		ctx, cancel := context.WithTimeout(b.Context(), 50*time.Millisecond)
		s, err := client.Status(ctx, members[i].Client.Host)
		if cancel(); err == nil && s.Leader == s.Header.MemberId {
			return i
		}
	}
}

// rallyFor plays the games, and returns the sorted durations of the moves, each with a load.
func rallyFor(b *testing.B, servers []*savepoint.Store[rally], d time.Duration) []time.Duration {
	var took [6][]time.Duration
	var players sync.WaitGroup
	for i := range took {
		players.Go(func() {
			games, id := servers[i%len(servers)], fmt.Sprint(i)
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				start := time.Now()
				_, err := games.Append(b.Context(), id, stroke{})
				if err == nil {
					_, err = games.Load(b.Context(), id)
				}
				assert.NoError(b, err)
				took[i] = append(took[i], time.Since(start))
			}
		})
	}
	players.Wait()
	return slices.Sorted(slices.Values(slices.Concat(took[:]...)))
}
