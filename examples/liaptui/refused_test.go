//go:build unix

package main

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// processorTime returns the user and system CPU time that the process has used so far.
func processorTime(tb testing.TB) time.Duration {
	var u syscall.Rusage
	require.NoError(tb, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkRefused measures a move that the rules refuse in the middle of a game, both many in a
// row and one after each accepted move. The latter figures include the accepted move.
func BenchmarkRefused(b *testing.B) {
	for _, c := range []struct {
		name              string
		refused, accepted bool
	}{{"flood", true, false}, {"accepted", false, true}, {"both", true, true}} {
		b.Run(c.name, func(b *testing.B) {
			db, err := savepoint.Open(savepoint.Memory, nil)
			require.NoError(b, err)
			defer func() { require.NoError(b, db.Close()) }()
			s, err := savepoint.Register(db, stored.Kind())
			require.NoError(b, err)
			g, move, number := game.New(), uint64(0), 1
			next := func() {
				move++
				e := game.Next(&g, dice(11, 1, number, move))
				if e == nil {
					g, move, number = game.New(), 1, number+1
					e = game.Next(&g, dice(11, 1, number, move))
				}
				require.NoError(b, g.Do(e))
				require.NoError(b, s.Go(b.Context(), gameID(1, number), stored.Event(e)).Err())
			}
			for range 60 {
				next()
			}
			wrong := stored.Event(game.Joined{Seat: 0, Name: "Eve"})
			b.ReportAllocs()
			start := processorTime(b)
			for b.Loop() {
				if c.accepted {
					next()
				}
				if c.refused {
					_, err := s.Append(b.Context(), gameID(1, number), wrong)
					if err == nil {
						b.Fatal("the move was accepted")
					}
				}
			}
			b.ReportMetric(float64(processorTime(b)-start)/float64(b.N), "cpu-ns/op")
		})
	}
}
