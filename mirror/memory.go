package mirror

import (
	"bytes"
	"container/list"
	"context"
	"fmt"
	"io/fs"
	"sync"
)

// Memory returns an in-memory Mirror. The parameter most is its capacity in bytes. When a new value
// does not fit, the least recently stored values are evicted. A value larger than the capacity is
// rejected. The Mirror does not outlive the process, so it helps only if the database file becomes
// corrupt while the process is running.
func Memory(most int64) Mirror {
	return &memory{most: most, byName: map[string]*list.Element{}}
}

type memory struct {
	most int64

	mu     sync.Mutex
	byName map[string]*list.Element
	order  list.List // of *entry, most recently stored first
	size   int64
}

type entry struct {
	name  string
	value []byte
}

func (e *entry) size() int64 { return int64(len(e.name) + len(e.value)) }

// Put implements Mirror.
func (m *memory) Put(_ context.Context, name string, value []byte) error {
	e := &entry{name, bytes.Clone(value)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remove(m.byName[name]) // The old value is stale even if the new one does not fit.
	if e.size() > m.most {
		return fmt.Errorf("mirror: %s needs %d bytes, which exceeds the total memory limit of %d", name, e.size(), m.most)
	}
	for m.size+e.size() > m.most {
		m.remove(m.order.Back())
	}
	m.byName[name] = m.order.PushFront(e)
	m.size += e.size()
	return nil
}

// remove removes el unless it is nil. The caller holds m.mu.
func (m *memory) remove(el *list.Element) {
	if el == nil {
		return
	}
	e := m.order.Remove(el).(*entry)
	delete(m.byName, e.name)
	m.size -= e.size()
}

// Get implements Mirror.
func (m *memory) Get(_ context.Context, name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	el := m.byName[name]
	if el == nil {
		return nil, fmt.Errorf("mirror: %s is not in memory: %w", name, fs.ErrNotExist)
	}
	return bytes.Clone(el.Value.(*entry).value), nil
}

// Delete implements Mirror.
func (m *memory) Delete(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remove(m.byName[name])
	return nil
}
