// Package fakestore imitates an object store, for the tests of continuous backups.
package fakestore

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
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// Memory is an in-memory Target that behaves like S3. Lists are sorted bytewise, in pages of 1,000
// names with one request each. A stored object is visible to the next request. Deleting a missing
// object is not an error. The Fault is called before each request, and may change the data that is
// stored or returned.
type Memory struct {
	sync.Mutex
	Objects map[string][]byte
	Puts    map[string]int // how often each object was stored
	calls   int
	fault   Fault
}

// A Fault returns the bytes that a request stores or returns instead of b, and the request's error.
type Fault func(call int, what, name string, b []byte) ([]byte, error)

// ErrTransient is a temporary error.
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

// SetFault sets the fault, and restarts the numbering of requests at 1.
func (m *Memory) SetFault(fault Fault) {
	m.Lock()
	defer m.Unlock()
	m.calls, m.fault = 0, fault
}

// Put stores the data that the fault returns, even if it also returns an error.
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

// Get implements backup.Target.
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

// PageSize is the number of names on a full page of a list.
const PageSize = 1000

// ListPage implements backup.Target.
func (m *Memory) ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error) {
	if _, err := m.do("list", prefix, nil); err != nil || ctx.Err() != nil {
		return nil, "", errors.Join(err, ctx.Err())
	}
	if names = m.page(prefix, token); len(names) == PageSize {
		next = names[PageSize-1]
	}
	return names, next, nil
}

// List returns the names on all pages of a target's listing, without retries.
func List(ctx context.Context, t continuous.Target, prefix string) ([]string, error) {
	return continuous.ListPages(prefix, func(token string) (p continuous.Page, err error) {
		p.Names, p.Next, err = t.ListPage(ctx, prefix, token)
		return p, err
	})
}

// Read implements backup.Target. Memory has no conditional writes.
func (m *Memory) Read(context.Context, string) ([]byte, string, error) {
	return nil, "", errors.ErrUnsupported
}

// Swap implements backup.Target. Memory has no conditional writes.
func (m *Memory) Swap(context.Context, string, string, []byte) (string, error) {
	return "", errors.ErrUnsupported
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
	return names[:min(len(names), PageSize)]
}

// Delete implements backup.Target.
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

// Contains reports whether any object contains the text, also in compressed form.
func (m *Memory) Contains(t *testing.T, text string) bool {
	m = m.Copied()
	var all [][]byte
	for name, b := range m.Objects {
		if plain, err := continuous.DecompressSegment(b); err == nil && strings.HasPrefix(name, continuous.ChunksIn) {
			b = plain
		}
		all = append(all, b)
	}
	c := continuous.NewClient(m)
	generations, err := continuous.ListGenerations(t.Context(), c)
	require.NoError(t, err)
	for _, g := range generations {
		for i := range g.Log {
			_, changes, err := g.ReadSegment(t.Context(), c, &g.Log[i])
			require.NoError(t, err)
			for _, change := range changes {
				all = append(all, change.Bytes)
			}
		}
	}
	return slices.ContainsFunc(all, func(b []byte) bool { return bytes.Contains(b, []byte(text)) })
}
