package catalog

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// In a handover, the old process sends the new one all heads of each kind that has an index of all
// machines, and then every head that it commits. The new process builds its indexes from them (see
// receive.go), so its first List does not have to read all heads while players wait.
//
// The heads travel through a pipe and not in the extract, because they include finished machines
// and are not encrypted. A transfer that fails for any reason costs only time.

// A parcel is one message of a transfer. On the wire, its length precedes it in four bytes.
type parcel struct {
	Kinds  map[string]bool // in the first parcel: allOwner.needed, by the stored name of each kind
	Heads  []sentHead
	Filled bool   // all heads have been sent once
	Sum    string // in the last parcel: the checksum of the heads in the closed file
}

// A sentHead is a stored head. Bytes is empty if the head is missing or unreadable.
type sentHead struct {
	Key     string
	Bytes   []byte
	Missing bool
}

func sentHeadOf(m *heads.Stored) sentHead {
	h := sentHead{Key: strings.Clone(m.Key), Missing: m.Missing()}
	if m.Err == nil {
		h.Bytes = bytes.Clone(m.Raw.Bytes)
	}
	return h
}

// An outbox holds the committed heads that have not been sent yet. It keeps one for each machine,
// so a receiver that stops reading neither delays commits nor uses unlimited memory.
type outbox struct {
	ready chan struct{} // signals that heads is not empty

	mu    sync.Mutex
	heads map[string]sentHead
}

func (o *outbox) add(m *heads.Stored) {
	h := sentHeadOf(m)
	o.mu.Lock()
	o.heads[h.Key] = h
	o.mu.Unlock()
	select {
	case o.ready <- struct{}{}:
	default:
	}
}

// flush sends the heads in the outbox, and empties it.
func (o *outbox) flush(w io.Writer) error {
	o.mu.Lock()
	taken := o.heads
	o.heads = map[string]sentHead{}
	o.mu.Unlock()
	for page := range slices.Chunk(slices.Collect(maps.Values(taken)), listPage) {
		if err := writeParcel(w, &parcel{Heads: page}); err != nil {
			return err
		}
	}
	return nil
}

// Send writes the heads for [Catalog.Receive] to w, until [Catalog.FileClosed] is called or ctx is
// done. It omits the indexes that no List of this process has used.
func (c *Catalog) Send(ctx context.Context, w io.Writer) error {
	out := &outbox{ready: make(chan struct{}, 1), heads: map[string]sentHead{}}
	first, sent := parcel{Kinds: map[string]bool{}}, map[*Kind]*index{}
	for _, k := range c.all() {
		if x := k.all.ready(); x != nil && k.all.listed.Load() && !c.OthersWrite {
			defer x.copyCommitsTo(out)()
			first.Kinds[k.Stored], sent[k] = k.all.needed.Load(), x
		}
	}
	err := writeParcel(w, &first)
	for k := range sent {
		if err == nil {
			err = k.sendAll(ctx, w)
		}
	}
	if err == nil {
		err = writeParcel(w, &parcel{Filled: true})
	}
	// The commits follow the scans, so that a head from a scan never replaces a later one.
	for closed := false; !closed && err == nil; {
		select {
		case <-out.ready:
		case <-c.closed:
			closed = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		err = out.flush(w)
	}
	if err != nil {
		return err
	}
	for k, x := range sent {
		if k.all.current.Load() != x { // An index that was released has missed commits.
			return nil
		}
	}
	return writeParcel(w, &parcel{Sum: c.sum})
}

// FileClosed ends the calls of Send. sum is the checksum of the heads in the closed file, or "" if
// it is unknown. FileClosed must be called at most once.
func (c *Catalog) FileClosed(sum string) {
	c.sum = sum
	close(c.closed)
}

// copyCommitsTo adds the heads that are committed to the index to out, until stop is called.
func (ix *index) copyCommitsTo(out *outbox) (stop func()) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	ix.outboxes = append(ix.outboxes, out)
	return func() {
		ix.mu.Lock()
		defer ix.mu.Unlock()
		ix.outboxes = slices.DeleteFunc(ix.outboxes, func(o *outbox) bool { return o == out })
	}
}

// sendAll sends all heads of the kind. It does not write within a scan, because w may block.
func (k *Kind) sendAll(ctx context.Context, w io.Writer) error {
	y := k.catalog.NewYielder()
	for after := ""; ; y.Yield() {
		var p parcel
		for m, err := range k.scan(ctx, after, listPage) {
			if err != nil {
				return err
			}
			p.Heads, after = append(p.Heads, sentHeadOf(m)), m.Key
		}
		if err := writeParcel(w, &p); err != nil || len(p.Heads) < listPage {
			return err
		}
	}
}

func writeParcel(w io.Writer, p *parcel) error {
	b, err := codec.Append(make([]byte, 4), p)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	_, err = w.Write(b)
	return err
}
