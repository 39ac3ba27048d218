package etcdtest

import (
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// BenchmarkAppend appends 100-byte events to cached machines, from one goroutine and from many. It
// compares a three-member cluster with a file.
func BenchmarkAppend(b *testing.B) {
	client := connect(b, addrsOf(startMembers(b, 3))...)
	e, err := etcd.Open(b.Context(), client, etcd.Options{})
	require.NoError(b, err)
	kind := savepoint.Kind[room]{Name: "room", Strategy: savepoint.EventSourced, Events: savepoint.Events[room]{"moved": moved{}}, Unrecorded: true}
	for _, engine := range []string{"etcd", "file"} {
		path, opt := "rooms", &savepoint.Options{Engine: e}
		if engine == "file" {
			path, opt = filepath.Join(b.TempDir(), "rooms.db"), nil
		}
		db, err := savepoint.Open(path, opt)
		require.NoError(b, err)
		defer db.Close()
		rooms, err := savepoint.Register(db, kind)
		require.NoError(b, err)
		for _, writers := range []int{1, 64, 512} {
			b.Run(fmt.Sprint(engine, "/writers=", writers), func(b *testing.B) {
				appendAll(b, rooms, writers, writers) // loads the machines
				b.ResetTimer()
				appendAll(b, rooms, writers, b.N)
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
			})
		}
	}
}

func appendAll(b *testing.B, rooms *savepoint.Store[room], writers, events int) {
	var left atomic.Int64
	left.Store(int64(events))
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if _, err := rooms.Append(b.Context(), fmt.Sprint(w), moved{fmt.Sprintf("%0100d", w)}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
