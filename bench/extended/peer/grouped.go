package peer

import (
	"context"
	"errors"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload"
	"github.com/liap-tui/savepoint/internal/run/queue"
)

// groupStore groups the appends of many goroutines with savepoint's own committer, and passes them
// to the database in batches. This lets single-writer databases take part, and shows how fast a
// database is with savepoint's group commit.
type groupStore struct {
	Store
	queue *queue.Queue[*call]
	batch []*Append
	calls sync.Pool
}

// call is one append in the queue.
type call struct {
	of     *groupStore
	append *Append
	err    error
	done   chan struct{}
}

func grouped(open opener) opener {
	return func(dir string, load *workload.Load) (Store, error) {
		s, err := open(dir, load)
		if err != nil {
			return nil, err
		}
		g := &groupStore{Store: s}
		g.calls.New = func() any { return &call{of: g, done: make(chan struct{}, 1)} }
		g.queue = queue.New(4096, 64<<20, func(group []*call, _ func()) { g.run(group) })
		return g, nil
	}
}

// OpenReport returns the report of the database, empty if it has none.
func (g *groupStore) OpenReport() (rep savepoint.OpenReport) {
	if r, ok := g.Store.(Reporter); ok {
		rep = r.OpenReport()
	}
	return rep
}

func (g *groupStore) run(group []*call) {
	g.batch = g.batch[:0]
	for _, c := range group {
		c.append.Err = nil
		g.batch = append(g.batch, c.append)
	}
	err := g.Store.Batch(g.batch)
	for _, c := range group {
		c.err = err
		if err == nil {
			c.err = c.append.Err
		}
		c.done <- struct{}{}
	}
}

func (g *groupStore) Start(a *Append) (Pending, error) {
	ctx := context.Background()
	for {
		err := g.queue.Reserve(ctx)
		if err == nil {
			break
		}
		if errors.Is(err, queue.ErrFull) {
			err = g.queue.Await(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
	c := g.calls.Get().(*call)
	c.append = a
	g.queue.Push(c, int64(len(a.Event.Bytes)))
	return c, nil
}

func (c *call) Wait() error {
	<-c.done
	err := c.err
	c.append = nil
	c.of.calls.Put(c)
	return err
}

func (g *groupStore) Close() error {
	g.queue.Close()
	return g.Store.Close()
}

// inner returns the database that s wraps, for calls that need no queue.
func inner(s Store) Store {
	switch s := s.(type) {
	case *groupStore:
		return s.Store
	case *singleStore:
		return s.Store
	}
	return s
}

// CanRead returns s as a Reader, if it can read one machine.
func CanRead(s Store) (Reader, bool) { r, ok := inner(s).(Reader); return r, ok }

// CanCount returns s as a Counter, if it can count its events.
func CanCount(s Store) (Counter, bool) { c, ok := inner(s).(Counter); return c, ok }

// singleStore uses a database directly, without grouping: each append is its own batch. Batches run
// one at a time.
type singleStore struct {
	Store
	mu sync.Mutex
}

func single(open opener) opener {
	return func(dir string, load *workload.Load) (Store, error) {
		s, err := open(dir, load)
		if err != nil {
			return nil, err
		}
		return &singleStore{Store: s}, nil
	}
}

func (s *singleStore) Start(a *Append) (Pending, error) {
	a.Err = nil
	s.mu.Lock()
	err := s.Batch([]*Append{a})
	s.mu.Unlock()
	if err == nil {
		err = a.Err
	}
	return done{}, err
}
