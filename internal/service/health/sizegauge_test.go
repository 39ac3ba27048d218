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

// store is a fake that responds after a delay. It reports the number of calls so far as its number
// of machines.
type store struct {
	takes time.Duration
	err   error
	asked atomic.Int64
}

// set reconfigures the store, after the calls in progress have read the old configuration.
func (s *store) set(takes time.Duration, err error) {
	synctest.Wait()
	s.takes, s.err = takes, err
}

func (s *store) size(context.Context) (engine.Size, error) {
	n, err := s.asked.Add(1), s.err
	time.Sleep(s.takes)
	return engine.Size{Machines: n}, err
}

// read returns the number of machines, how long the store has been unresponsive, and how long the
// call took.
func (s *store) read(g *SizeGauge) (machines int64, silent, took time.Duration) {
	began := time.Now()
	size, silent := g.Read(s.size, 0)
	return size.Machines, silent, time.Since(began)
}

// TestSizeGauge_Unreachable checks that while the store does not respond, Read promptly returns the
// last known size, and the time since the first unanswered call.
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
		time.Sleep(time.Minute) // the last unanswered call returns
		machines, silent, _ = s.read(&g)
		assert.EqualValues(t, s.asked.Load(), machines)
		assert.Zero(t, silent)
	})
}

// TestSizeGauge_Local checks that Read waits longer for an in-process store, so that a busy host
// does not report a stale size. The wait is still limited.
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

// TestSizeGauge_Slow checks that a store that is always slow does not count as unreachable. Each
// Read returns the size from the previous call.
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

// TestSizeGauge_Fresh checks that each of many concurrent callers gets a size that was measured
// after its call began.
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

// TestSizeGauge_Errors checks that no size is reported after Close, and that other errors do not
// make the store count as unreachable.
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
