package bolt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// rekey implements [Engine.Rekey]. It first switches all new writes to the current key, so one pass
// over the buckets finds every value that uses another key.
func rekey(ctx context.Context, e *Engine) ([]engine.KeyUse, error) {
	keys := e.opt.keys
	if err := e.writableErr(); err != nil {
		return nil, err
	}
	if keys == nil {
		return nil, fmt.Errorf("%w: no keys were set when %s was opened", encryption.ErrKey, e.path)
	}
	if err := lockWithin(ctx, &keys.Changing); err != nil { // A backup may be encrypting the file.
		return nil, err
	}
	defer keys.Changing.Unlock()
	if err := changeKey(e); err != nil {
		return nil, err
	}
	if err := reencrypt(ctx, e, func(key uint32) bool { return key != keys.Used() }); err != nil {
		return nil, err
	}
	use, err := keyUse(ctx, e)
	if err == nil {
		err = forgetUnusedKeys(e, use)
	}
	if err == nil {
		e.opt.logger.Info("all data is now encrypted with the current key", "file", e.path, "key", keys.Used(), "use", use)
	}
	return use, err
}

// mayHavePlaintext reports whether the engine has keys, but its file is not known to be encrypted.
func (e *Engine) mayHavePlaintext() bool { return e.opt.keys != nil && !e.cleanup.get().Encrypted }

// encryptRest encrypts the values from before the file had a key. Once that is done, it costs nothing.
func encryptRest(ctx context.Context, e *Engine) error {
	if !e.mayHavePlaintext() {
		return nil
	}
	if err := lockWithin(ctx, &e.opt.keys.Changing); err != nil {
		return err
	}
	defer e.opt.keys.Changing.Unlock()
	if !e.mayHavePlaintext() {
		return nil
	}
	return reencrypt(ctx, e, func(key uint32) bool { return key == 0 })
}

// reencrypt rewrites the values whose key is outdated, which must include the unencrypted ones (key
// 0). Their old form stays in free pages, so it owes a vacuum. The caller holds Keyring.Changing.
func reencrypt(ctx context.Context, e *Engine, outdated func(key uint32) bool) error {
	if e.journal != nil { // groups in the journal may be encrypted with an older key
		if err := e.journal.checkpoint(nil); err != nil {
			return err
		}
	}
	due := func(v []byte) bool {
		id, ok := format.KeyID(v)
		return ok && outdated(id)
	}
	var latest *buckets.Tx // that has rewritten a value
	rewrite := func(w *layout.Writer, t *buckets.Tree, k []byte) error {
		if w.Tx != latest {
			latest = w.Tx
			if err := e.cleanup.owe(w.Tx); err != nil {
				return err
			}
		}
		return layout.ReencryptValue(w, t, k)
	}
	for _, bucket := range buckets.Encrypted {
		if err := rewriteValues(ctx, e, bucket, due, rewrite); err != nil {
			return err
		}
	}
	return exclusively(e, func() error {
		state := e.cleanup.get()
		if state.Since != 0 || latest != nil { // An interrupted call may have done the rewriting.
			e.changes.Rewritten(e.counters.Pos)
		}
		state.Encrypted = true
		return e.update(func(tx *buckets.Tx) error { return e.cleanup.put(tx, state) })
	})
}

// changeKey switches to the current key of Options.Keys for all new values. It first lists the key
// in the file's identity. Commits are blocked during the switch, so no group that uses the previous
// key can reach the journal afterwards.
func changeKey(e *Engine) error {
	key, err := e.opt.keys.Current()
	if err != nil {
		return err
	}
	return exclusively(e, func() error {
		err := changeIdentity(e, func(f *layout.Identity) (bool, error) { return f.AddKey(key) })
		if err == nil {
			e.opt.keys.Use(key)
		}
		return err
	})
}

// changeIdentity calls change on the file's identity, and stores the result if change returns true.
func changeIdentity(e *Engine, change func(*layout.Identity) (bool, error)) error {
	return e.update(func(tx *buckets.Tx) error {
		id, err := layout.ReadIdentity(tx)
		if err != nil {
			return err
		}
		if changed, err := change(&id); err != nil || !changed {
			return err
		}
		return id.Put(tx)
	})
}

// forgetUnusedKeys removes from the file's identity the encryption keys that, according to use, no
// value needs. The current key is always kept.
func forgetUnusedKeys(e *Engine, use []engine.KeyUse) error {
	unused := func(k layout.KeyCheck) bool {
		return k.ID != e.opt.keys.Used() && !slices.ContainsFunc(use, func(u engine.KeyUse) bool { return u.Key == k.ID })
	}
	return exclusively(e, func() error {
		return changeIdentity(e, func(f *layout.Identity) (bool, error) {
			before := len(f.Keys)
			f.Keys = slices.DeleteFunc(f.Keys, unused)
			return len(f.Keys) < before, nil
		})
	})
}

// keyUse implements [Engine.KeyUse].
func keyUse(ctx context.Context, e *Engine) ([]engine.KeyUse, error) {
	use := map[uint32]*engine.KeyUse{}
	for _, bucket := range buckets.Encrypted {
		last := new(engine.KeyUse) // of the value whose pieces are being read
		err := eachValue(ctx, e, bucket, func(_, v []byte) {
			if id, ok := format.KeyID(v); ok {
				last = use[id]
				if last == nil {
					last = &engine.KeyUse{Key: id}
					use[id] = last
				}
				last.Values++
			} else if len(v) < format.HeaderLen || format.PeekHeader(v).Flags&format.FlagPiece == 0 {
				return
			}
			last.Bytes += int64(len(v))
		}, nil)
		if err != nil {
			return nil, err
		}
	}
	out := []engine.KeyUse{}
	for _, u := range use {
		out = append(out, *u)
	}
	slices.SortFunc(out, func(a, b engine.KeyUse) int { return cmp.Compare(a.Key, b.Key) })
	return out, nil
}
