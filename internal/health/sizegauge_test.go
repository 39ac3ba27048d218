package health

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
)

// store has as many machines as it was asked, and returns after some time.
type store struct {
	takes time.Duration
	err   error
	asked atomic.Int64
}

// set changes the store once the calls that are under way have seen it.
func (s *store) set(takes time.Duration, err error) {
	synctest.Wait()
	s.takes, s.err = takes, err
}

func (s *store) size(context.Context) (engine.Size, error) {
	n, err := s.asked.Add(1), s.err
	time.Sleep(s.takes)
	return engine.Size{Machines: n}, err
}

// read returns the machines, for how long the store is silent, and how long that took.
func (s *store) read(g *SizeGauge) (machines int64, silent, took time.Duration) {
	began := time.Now()
	size, silent := g.Read(s.size, 0)
	return size.Machines, silent, time.Since(began)
}

// TestSizeGauge_Unreachable: while the store does not answer, the last size is there at once, with the time
// since the first call without an answer.
func TestSizeGauge_Unreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g SizeGauge
		s := &store{takes: time.Millisecond}
		machines, silent, _ := s.read(&g)
		assert.EqualValues(t, 1, machines)
		assert.Zero(t, silent)

		s.set(30*time.Second, engine.ErrUnavailable)
		for at := time.Duration(0); at < 100*time.Second; at += 10 * time.Second {
			machines, silent, took := s.read(&g)
			assert.EqualValues(t, 1, machines)
			assert.LessOrEqual(t, took, sizeTimeout)
			assert.InDelta(t, at+sizeTimeout, silent, float64(sizeTimeout), "after %v", at)
			time.Sleep(10*time.Second - took)
		}
		assert.LessOrEqual(t, s.asked.Load(), int64(5), "one call at a time")

		s.set(time.Millisecond, nil)
		time.Sleep(time.Minute) // the last call without an answer ends
		machines, silent, _ = s.read(&g)
		assert.EqualValues(t, s.asked.Load(), machines)
		assert.Zero(t, silent)
	})
}

// TestSizeGauge_Local: a store in the process is waited for, so that a busy machine shows no old size;
// but not for ever.
func TestSizeGauge_Local(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, s := SizeGauge{Local: true}, &store{takes: time.Second}
		for i := range int64(3) {
			machines, silent, _ := s.read(&g)
			assert.Equal(t, i+1, machines)
			assert.Zero(t, silent)
		}
		s.set(time.Minute, nil)
		machines, silent, took := s.read(&g)
		assert.EqualValues(t, 3, machines)
		assert.Positive(t, silent)
		assert.Equal(t, localSizeTimeout, took)
		time.Sleep(time.Minute)
	})
}

// TestSizeGauge_Slow: a store that is always slow is not away, and its sizes are those of the call
// before.
func TestSizeGauge_Slow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g SizeGauge
		s := &store{takes: 2 * sizeTimeout}
		s.read(&g)
		for i := range int64(5) {
			time.Sleep(time.Second)
			machines, silent, _ := s.read(&g)
			assert.Equal(t, i+1, machines)
			assert.Zero(t, silent)
		}
		time.Sleep(time.Second)
	})
}

// TestSizeGauge_Fresh: each of many that watch gets a size from after it has asked.
func TestSizeGauge_Fresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g SizeGauge
		s := &store{takes: time.Millisecond}
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				before := s.asked.Load()
				machines, _, _ := s.read(&g)
				assert.Greater(t, machines, before)
			})
		}
		all.Wait()
		assert.Less(t, s.asked.Load(), int64(5))
	})
}

// TestSizeGauge_Errors: after Close nothing is left, and other errors do not mean that the store is
// away.
func TestSizeGauge_Errors(t *testing.T) {
	var g SizeGauge
	s := &store{}
	s.read(&g)
	s.err = errors.New("not allowed")
	machines, silent, _ := s.read(&g)
	assert.EqualValues(t, 1, machines)
	assert.Zero(t, silent)
	s.err = engine.ErrClosed
	machines, silent, _ = s.read(&g)
	assert.Zero(t, machines)
	assert.Zero(t, silent)
}
