package shredding

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// WithdrawKey is like DeleteKey, for a purge that has to yield to the writes of other processes. It
// returns engine.ErrChanged unless the machine still has the head seen. If the purge fails, even in
// WithdrawKey, the caller must call putBack, unless that is nil.
//
// The key cannot be deleted after the commit instead: another process that has it cached could use
// it for a new machine with the same ID (see MakeKey).
func (e *Engine) WithdrawKey(ctx context.Context, machine string, seen *engine.Head) (putBack func() error, err error) {
	head, err := e.Engine.Load(ctx, machine, engine.LoadRange{}, nil)
	changed := head.Number != seen.Number || head.Token != seen.Token
	if err == nil && changed {
		err = engine.ErrChanged
	}
	id, encrypted := record.SecretOfHead(head.Bytes)
	if err != nil || !encrypted {
		return nil, err
	}
	for _, name := range []string{NameOf(machine, id), firstNameOf(machine)} {
		key, err := e.keys.readBytes(ctx, name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, noKey(machine, err)
		}
		if s, err := record.ParseSecret(key); err == nil && s.ID() == id {
			putBack = func() error { return e.putBack(context.WithoutCancel(ctx), machine, id, name, key) }
			break
		}
	}
	return putBack, e.deleteSecret(ctx, machine, id)
}

// putBack stores a deleted key again, if its machine still needs it.
func (e *Engine) putBack(ctx context.Context, machine string, id record.SecretID, name string, key []byte) error {
	r := e.keys
	if e.isPurged(ctx, machine, id) || r.has(ctx, machine, id) {
		return nil
	}
	if err := r.change(ctx, "Put", name, func(ctx context.Context) error { return r.store.Put(ctx, name, key) }); err != nil {
		return noKey(machine, fmt.Errorf("its purge has failed, and its key cannot be stored again: restore %s in the key store, or call Purge: %w", name, err))
	}
	if e.isPurged(ctx, machine, id) { // The Put must not undo another purge.
		return r.delete(ctx, machine, id)
	}
	return nil
}
