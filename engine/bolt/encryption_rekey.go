package bolt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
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
	keys.Changing.Lock()
	defer keys.Changing.Unlock()
	if err := changeKey(e); err != nil {
		return nil, err
	}
	if e.journal != nil { // groups in the journal may be encrypted with an older key
		if err := e.journal.checkpoint(nil); err != nil {
			return nil, err
		}
	}
	due := func(v []byte) bool {
		id, ok := format.KeyID(v)
		return ok && id != keys.Used()
	}
	for _, bucket := range encryptedBuckets {
		if err := rewriteValues(ctx, e, bucket, due, reencryptValue); err != nil {
			return nil, err
		}
	}
	announceRewrite(e)
	use, err := keyUse(ctx, e)
	if err == nil {
		err = forgetUnusedKeys(e, use)
	}
	if err == nil {
		e.opt.logger.Info("all data is now encrypted with the current key", "file", e.path, "key", keys.Used(), "use", use)
	}
	return use, err
}

// announceRewrite publishes an empty change to the subscriber, after values have been re-encrypted.
// Without it, the continuous backup of an idle database would not notice that its full copies no
// longer match the file.
func announceRewrite(e *Engine) {
	if e.changes.to == nil {
		return
	}
	_ = exclusively(e, func() error {
		e.changes.publish(e.changes.lsn, engine.Change{Pos: e.counters.pos, Bytes: []byte{changeValues}})
		return nil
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
		err := changeIdentity(e, func(f *fileIdentity) (bool, error) { return f.addKey(key) })
		if err == nil {
			e.opt.keys.Use(key)
		}
		return err
	})
}

// changeIdentity calls change on the file's identity, and stores the result if change returns true.
func changeIdentity(e *Engine, change func(*fileIdentity) (bool, error)) error {
	return e.update(func(tx *txn) error {
		id, err := parseFile(tx.meta.get(metaFile), func() bool { return true })
		if err != nil {
			return err
		}
		if changed, err := change(&id); err != nil || !changed {
			return err
		}
		return id.put(tx)
	})
}

// reencryptValue encrypts the value under the key k in t with the current key. It skips a value that
// is corrupt or missing.
func reencryptValue(w *bucketWriter, t *tree, k []byte) error {
	switch tx := w.tx; t {
	case &tx.meta, &tx.counters, &tx.dictionaries, &tx.copies:
		v, err := reencrypted(tx, t.get(k))
		if err != nil {
			return nil
		}
		return t.put(k, v)
	case &tx.machines:
		h, err := openHead(t.get(k), k, tx.keys)
		if err != nil {
			return nil
		}
		return w.putHead(string(k), &h)
	}
	return reencryptPieces(w, t, k)
}

// reencrypted re-encrypts a stored note, a dictionary or the machine counts, with the
// transaction's cipher.
func reencrypted(tx *txn, v []byte) ([]byte, error) {
	h, payload, err := format.ParseSealed(v, maxValue)
	if err == nil {
		payload, _, err = tx.keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, err
	}
	if h.Type == format.TypeDictionary {
		h.Number = 0 // It holds the dictionary's ID, which is a checksum of the plaintext.
	}
	return tx.cipher().AppendValue(nil, h, payload, nil), nil
}

// reencryptPieces re-encrypts a value that may be split into pieces, such as a block or a snapshot.
// Like reencryptValue, it skips a corrupt or missing value.
func reencryptPieces(w *bucketWriter, t *tree, k []byte) error {
	number, seq, _, ok := splitValueKey(k)
	if !ok {
		return nil
	}
	h, payload, err := joinPieces(t, new(format.Joiner), number, seq, maxValue)
	if err != nil || h.Number != number || h.Seq != seq {
		return nil
	}
	if _, err := w.remove(t, number, seq, seq); err != nil {
		return err
	}
	return w.putEncoded(t, h, payload)
}

// forgetUnusedKeys removes from the file's identity the encryption keys that, according to use, no
// value needs. The current key is always kept.
func forgetUnusedKeys(e *Engine, use []engine.KeyUse) error {
	unused := func(k keyCheck) bool {
		return k.id != e.opt.keys.Used() && !slices.ContainsFunc(use, func(u engine.KeyUse) bool { return u.Key == k.id })
	}
	return exclusively(e, func() error {
		return changeIdentity(e, func(f *fileIdentity) (bool, error) {
			before := len(f.keys)
			f.keys = slices.DeleteFunc(f.keys, unused)
			return len(f.keys) < before, nil
		})
	})
}

// keyUse implements [Engine.KeyUse].
func keyUse(ctx context.Context, e *Engine) ([]engine.KeyUse, error) {
	use := map[uint32]*engine.KeyUse{}
	for _, bucket := range encryptedBuckets {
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
