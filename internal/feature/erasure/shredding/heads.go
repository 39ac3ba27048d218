package shredding

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// machineHead is a machine's name together with its head.
type machineHead struct {
	machine string
	head    engine.Head
}

// collectHeads returns a callback for Scan or Heads that appends a copy of each head to *to.
func collectHeads(to *[]machineHead) func(machine string, h engine.Head) error {
	return func(machine string, h engine.Head) error {
		h.Bytes = slices.Clone(h.Bytes)
		*to = append(*to, machineHead{machine, h})
		return nil
	}
}

// passHeads decrypts the heads and calls fn with each. A missing key is reported in the head's Err,
// unless the machine has just been purged, in which case it is skipped.
func (e *Engine) passHeads(ctx context.Context, heads []machineHead, fn func(machine string, h engine.Head) error) error {
	ahead := readAhead{keys: e.keys}
	for _, f := range heads {
		if id, encrypted := record.SecretOfHead(f.head.Bytes); encrypted && f.head.Err == nil {
			ahead.refs = append(ahead.refs, keyRef{f.machine, id})
		}
	}
	for _, f := range heads {
		if f.head.Err == nil && record.Encrypted(f.head.Bytes) {
			id, _ := record.SecretOfHead(f.head.Bytes)
			b, err := e.open(ctx, ahead.get, f.machine, id, func(s *record.Secret) ([]byte, error) { return s.OpenHead(f.machine, f.head.Bytes) })
			if err != nil && e.isPurged(ctx, f.machine, id) {
				continue
			}
			f.head.Bytes = b
			f.head.Err = err
		}
		if err := fn(f.machine, f.head); err != nil {
			return err
		}
	}
	return nil
}

// Heads implements engine.Engine.
func (e *Engine) Heads(ctx context.Context, machines []string, fn func(machine string, h engine.Head) error) error {
	for some := range slices.Chunk(machines, page) {
		var heads []machineHead
		if err := e.Engine.Heads(ctx, some, collectHeads(&heads)); err != nil {
			return err
		}
		if err := e.passHeads(ctx, heads, fn); errors.Is(err, engine.Stop) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}
