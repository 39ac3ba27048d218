package enginetest

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// testSecond writes with two engines in turn. Each must immediately see what the other has stored.
func testSecond(s *subject) {
	o := s.shared()
	last := uint64(0)
	numbers := map[uint64]string{}
	for i := range uint64(40) {
		w, r := s, o
		if i%2 == 1 {
			w, r = o, s
		}
		own := string(rune('a' + i%20))
		pos := w.store(grow("both", i, 1), grow(own, i/20, 1))
		require.Greater(s.t, pos[0], last, "positions must increase across all engines")
		last = pos[1]
		requireConflict(r, r.commit(step(grow("both", i, 1)))[0], "both", i, i+1)
		h, _ := r.load("both", engine.LoadRange{})
		require.Equal(s.t, headAt("both", h.Number, i+1, pos[0]), h)
		h, _ = r.load(own, engine.LoadRange{})
		if machine, given := numbers[h.Number]; given {
			require.Equal(s.t, own, machine, "no machine number may be assigned twice")
		}
		numbers[h.Number] = own
	}
	require.Equal(s.t, s.all(), o.all())
	requireConflict(o, o.commit(step(purge("both", 39)))[0], "both", 39, 40)
	o.store(purge("both", 40))
	s.store(grow("both", 0, 1))
	mine, _ := s.feed(0)
	others, _ := o.feed(0)
	require.Equal(s.t, mine, others)
}

// testSecondConcurrent has two engines increment a counter in one machine's head concurrently. A
// write must be rejected if the head has changed since it was read, which the write detects by the
// head's token. So the final counter must equal the number of accepted writes.
func testSecondConcurrent(s *subject) {
	o := s.shared()
	const writes = 300
	var wg sync.WaitGroup
	var stored [2]uint64
	for i, x := range []*subject{s, o} {
		wg.Go(func() {
			for n := range uint64(writes) {
				h, err := x.e.Load(context.Background(), "m", engine.LoadRange{}, nil)
				if !assert.NoError(s.t, err) {
					return
				}
				var count uint64
				if h.Seq > 0 {
					count = binary.BigEndian.Uint64(h.Bytes)
				}
				w := engine.Write{Machine: "m", Expect: h.Seq, Was: h.Token, Seq: h.Seq + 1, Token: [16]byte{byte(i + 1), 15: 1},
					Head: binary.BigEndian.AppendUint64(nil, count+1), Events: []engine.Event{{Bytes: []byte{byte(i)}}}}
				binary.BigEndian.PutUint64(w.Token[1:], n)
				if n%5 == 4 && h.Seq > 0 { // change the head without adding a record
					w.Seq, w.Events = h.Seq, nil
				}
				out, err := commit(context.Background(), x.e, []engine.Step{step(w)})
				if !assert.NoError(s.t, err) {
					return
				}
				if out[0].Err == nil {
					stored[i]++
				} else if _, conflict := errors.AsType[*engine.Conflict](out[0].Err); !assert.True(s.t, conflict, "%v", out[0].Err) {
					return
				}
			}
		})
	}
	wg.Wait()
	h, _ := s.load("m", engine.LoadRange{})
	require.Equal(s.t, stored[0]+stored[1], binary.BigEndian.Uint64(h.Bytes), "%d and %d were accepted", stored[0], stored[1])
}

// testSecondSwap increments a counter in a note from two engines concurrently.
func testSecondSwap(s *subject) {
	o := s.shared()
	const each = 100
	var wg sync.WaitGroup
	for _, x := range []*subject{s, o} {
		wg.Go(func() {
			for n := 0; n < each; {
				old, err := x.e.Note(context.Background(), "n")
				if !assert.NoError(s.t, err) {
					return
				}
				var count uint64
				if old != nil {
					count = binary.BigEndian.Uint64(old)
				}
				swapped, err := x.e.SwapNote(context.Background(), "n", old, binary.BigEndian.AppendUint64(nil, count+1))
				if !assert.NoError(s.t, err) {
					return
				}
				if swapped {
					n++
				}
			}
		})
	}
	wg.Wait()
	value, err := s.e.Note(s.ctx(), "n")
	require.NoError(s.t, err)
	require.Equal(s.t, uint64(2*each), binary.BigEndian.Uint64(value))
}

// notifyTimeout is how long a notification from another engine may take.
const notifyTimeout = 10 * time.Second

func testListen(s *subject) {
	l, ok := s.e.(engine.Listener)
	if !ok {
		s.t.Skip("the engine is not a Listener")
	}
	o := s.shared()
	ctx, cancel := context.WithCancel(s.ctx())
	defer cancel()
	heard, ended := make(chan string, 1000), make(chan error, 1)
	go func() { ended <- l.Listen(ctx, func(machine string) { heard <- machine }) }()
	await := func(machine string) {
		s.t.Helper()
		for end := time.After(notifyTimeout); ; {
			select {
			case m := <-heard:
				if m == machine || m == "" {
					return
				}
			case <-end:
				require.Fail(s.t, "no notification", "for machine %q", machine)
			}
		}
	}
	await("") // from now on nothing is missed
	for seq := range uint64(20) {
		o.store(grow("a", seq, 1))
		await("a")
		h, _ := s.load("a", engine.LoadRange{})
		require.Equal(s.t, seq+1, h.Seq, "a write must be readable once it has been announced")
	}
	o.store(growTo("a", 20, 20, 0))
	await("a") // a write in place is reported too
	o.store(purge("a", 20))
	await("a") // and so is a purge
	cancel()
	require.ErrorIs(s.t, <-ended, context.Canceled)
	go func() { ended <- l.Listen(s.ctx(), func(machine string) { heard <- machine }) }()
	await("")
	require.NoError(s.t, s.e.Close())
	select {
	case err := <-ended:
		require.ErrorIs(s.t, err, engine.ErrClosed)
	case <-time.After(notifyTimeout):
		require.Fail(s.t, "Listen is still running after Close")
	}
}

// testOwner has a second engine take over the database, and checks that the first engine notices
// and can no longer write.
func testOwner(s *subject) {
	first, ok := s.e.(engine.Owner)
	if !ok {
		s.t.Skip("the engine is not an Owner")
	}
	require.NoError(s.t, first.Held())
	s.store(grow("a", 0, 1))
	before := s.all()
	o := s.second()
	next := o.e.(engine.Owner)
	require.NoError(s.t, next.Held())
	select {
	case <-first.Lost():
	case <-time.After(notifyTimeout):
		require.Fail(s.t, "the first engine has not noticed that it lost the database")
	}
	require.ErrorIs(s.t, first.Held(), engine.ErrLost)
	_, err := commit(s.ctx(), s.e, []engine.Step{step(grow("a", 1, 1)), step(grow("b", 0, 1))})
	require.ErrorIs(s.t, err, engine.ErrLost)
	require.ErrorIs(s.t, err, engine.ErrNothingStored)
	require.ErrorIs(s.t, s.e.SetNote(s.ctx(), "n", []byte("v")), engine.ErrLost)
	_, err = s.e.SwapNote(s.ctx(), "n", nil, []byte("v"))
	require.ErrorIs(s.t, err, engine.ErrLost)
	require.Equal(s.t, before, o.all())
	o.store(grow("a", 1, 1))
	require.NoError(s.t, next.Held())
}
