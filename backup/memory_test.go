package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Hurry makes the pauses of a continuous backup short.
func Hurry() { shipEvery, firstPause = 3*time.Millisecond, time.Millisecond }

// Memory is a Target in memory with the rules of S3: a list has pages of 1,000 names, each a
// request, in the order of their bytes; what was stored is seen by the next request; to delete what
// is not there is no error. The fault is asked before each request, and may change what is put or
// got.
type Memory struct {
	sync.Mutex
	Objects map[string][]byte
	Puts    map[string]int // how often each object was stored
	calls   int
	fault   Fault
}

// Fault returns what is left of the bytes of a request, and its error.
type Fault func(call int, what, name string, b []byte) ([]byte, error)

// ErrTransient is an error that passes.
var ErrTransient = errors.New("503: reduce your request rate")

func (m *Memory) do(what, name string, b []byte) ([]byte, error) {
	m.Lock()
	m.calls++
	n, fault := m.calls, m.fault
	m.Unlock()
	if fault == nil {
		return b, nil
	}
	return fault(n, what, name, b)
}

// SetFault sets the fault, and counts requests from 1 again.
func (m *Memory) SetFault(fault Fault) {
	m.Lock()
	defer m.Unlock()
	m.calls, m.fault = 0, fault
}

// Put stores what the fault leaves of the data, also beside an error.
func (m *Memory) Put(_ context.Context, name string, data []byte) error {
	b, err := m.do("put", name, data)
	m.Lock()
	defer m.Unlock()
	if m.Objects == nil {
		m.Objects, m.Puts = map[string][]byte{}, map[string]int{}
	}
	if b != nil {
		m.Objects[name] = b
		m.Puts[name]++
	}
	return err
}

// Get implements Target.
func (m *Memory) Get(_ context.Context, name string) (io.ReadCloser, error) {
	m.Lock()
	b, ok := m.Objects[name]
	m.Unlock()
	b, err := m.do("get", name, b)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

const pageSize = 1000

// List implements Target.
func (m *Memory) List(ctx context.Context, prefix string) (names []string, err error) {
	for after := ""; ; after = names[len(names)-1] {
		if _, err := m.do("list", prefix, nil); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		page := m.page(prefix, after)
		names = append(names, page...)
		if len(page) < pageSize {
			return names, nil
		}
	}
}

func (m *Memory) page(prefix, after string) (names []string) {
	m.Lock()
	defer m.Unlock()
	for name := range m.Objects {
		if strings.HasPrefix(name, prefix) && name > after {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), pageSize)]
}

// Delete implements Target.
func (m *Memory) Delete(_ context.Context, name string) error {
	if _, err := m.do("delete", name, nil); err != nil {
		return err
	}
	m.Lock()
	defer m.Unlock()
	delete(m.Objects, name)
	return nil
}

// Copied returns a target with the same objects and without faults.
func (m *Memory) Copied() *Memory {
	m.Lock()
	defer m.Unlock()
	return &Memory{Objects: maps.Clone(m.Objects), Puts: map[string]int{}}
}

// Count returns how many objects have names that begin with a prefix.
func (m *Memory) Count(prefix string) (n int) {
	m.Lock()
	defer m.Unlock()
	for name := range m.Objects {
		if strings.HasPrefix(name, prefix) {
			n++
		}
	}
	return n
}
