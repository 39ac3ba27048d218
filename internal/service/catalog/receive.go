package catalog

import (
	"context"
	"encoding/binary"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// transferPatience is how long a receiver waits for a sender that has become silent.
const transferPatience = time.Second

// A Transfer builds indexes from what [Catalog.Send] writes in another process.
type Transfer struct {
	parcels atomic.Int64
	filled  chan struct{} // closed when all heads have arrived once, or the transfer has ended
	ended   chan struct{}

	// The receiving goroutine owns these until ended is closed.
	indexes map[string]*index // by the stored name of the kind
	sum     string
}

// Receive starts to build indexes for the kinds that are registered in c, which may be closed
// afterwards. It reads until the transfer is complete or r fails.
func (c *Catalog) Receive(r io.Reader) *Transfer {
	t := &Transfer{filled: make(chan struct{}), ended: make(chan struct{}), indexes: map[string]*index{}}
	go func() {
		filled := sync.OnceFunc(func() { close(t.filled) })
		defer close(t.ended)
		defer filled()
		for t.sum == "" {
			p, err := readParcel(r)
			if err != nil {
				return
			}
			t.add(c, &p)
			if p.Filled {
				filled()
			}
		}
	}()
	return t
}

func readParcel(r io.Reader) (p parcel, err error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return p, err
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err == nil {
		err = codec.Unmarshal(b, &p)
	}
	return p, err
}

func (t *Transfer) add(c *Catalog, p *parcel) {
	for stored, needed := range p.Kinds {
		if registered := c.find(stored); registered != nil {
			k := &Kind{Schema: registered.Schema, catalog: c}
			k.all.needed.Store(needed)
			t.indexes[stored] = k.newIndex(allMachines{})
		}
	}
	var m heads.Stored
	for _, h := range p.Heads {
		raw := engine.Head{Bytes: h.Bytes}
		if h.Missing {
			raw.Err = heads.ErrMissing
		} else if len(h.Bytes) == 0 {
			raw.Err = engine.ErrDamaged
		}
		if stored, _, _ := record.SplitMachineKey(h.Key); t.indexes[stored] != nil {
			m.Set(h.Key, raw)
			t.indexes[stored].commit(&m)
		}
	}
	t.sum = p.Sum
	t.parcels.Add(1)
}

// AwaitFilled waits until only commits remain to be received, or the sender has become silent.
func (t *Transfer) AwaitFilled(ctx context.Context) { t.await(ctx, t.filled) }

// await waits for as long as parcels arrive, and reports whether done was closed.
func (t *Transfer) await(ctx context.Context, done <-chan struct{}) bool {
	for seen := int64(-1); seen != t.parcels.Load(); {
		seen = t.parcels.Load()
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(transferPatience):
		}
	}
	return false
}

// Inherit waits for the end of t, and keeps its indexes for the kinds that are registered later.
// sum is the checksum of the heads in the file, which nothing has written to since it was opened.
// If the sender closed the file with other heads, as when a command has used the file in between,
// Inherit ignores t and returns false.
func (c *Catalog) Inherit(ctx context.Context, t *Transfer, sum string) bool {
	if sum == "" || c.OthersWrite || !t.await(ctx, t.ended) || t.sum != sum {
		return false
	}
	c.inherited, t.indexes = t.indexes, nil
	c.indexed.Store(len(c.inherited) > 0)
	return true
}

// adopt gives a kind that is being registered its inherited index, if any. Catalog.mu is held.
func (k *Kind) adopt() {
	x := k.catalog.inherited[k.Stored]
	delete(k.catalog.inherited, k.Stored)
	if x == nil {
		return
	}
	if s := &x.kind.Schema; s.Version != k.Version || s.Labels != k.Labels || s.Phases != k.Phases || s.Untyped != k.Untyped ||
		s.FinalAsStored != k.FinalAsStored || (k.FinalAsStored && !maps.Equal(s.Final, k.Final)) {
		return
	}
	k.all.needed.Store(x.kind.all.needed.Load())
	x.kind = k
	x.ready.Store(true)
	k.all.current.Store(x)
	k.catalog.Log.Debug("the index for lists was prepared before the handover", "kind", k.Name, "machines", x.search.Len())
}

// writtenTo returns the kind that a write belongs to. If the kind is not registered, it returns nil
// and drops the inherited index, atomically, so that Register cannot adopt one that lacks the
// write.
func (c *Catalog) writtenTo(stored string) *Kind {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.kinds[stored]
	if k == nil {
		delete(c.inherited, stored)
	}
	return k
}
