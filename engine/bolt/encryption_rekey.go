package bolt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/progress"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// rekeying holds the state of one call of [Engine.Rekey]. The call first switches all new writes to
// the current key, so one pass over the buckets finds every value that uses another key.
type rekeying struct {
	e       *Engine
	buckets bucketWriter
	joiner  format.Joiner
	due     [][]byte // bucket keys of the values that this round must re-encrypt
}

// run implements [Engine.Rekey].
func (r *rekeying) run(ctx context.Context) ([]engine.KeyUse, error) {
	e := r.e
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
	for _, bucket := range encryptedBuckets {
		see := func(k, v []byte) {
			if id, ok := format.KeyID(v); ok && id != keys.Used() {
				r.due = append(r.due, bytes.Clone(k))
			}
		}
		if err := eachValue(ctx, e, bucket, see, func() error { return r.reencryptDue(bucket) }); err != nil {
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

// reencryptDue re-encrypts the values in r.due, which belong to bucket, in one transaction.
func (r *rekeying) reencryptDue(bucket []byte) error {
	if len(r.due) == 0 {
		return nil
	}
	defer func() { r.due = r.due[:0]; r.buckets.end() }()
	return withoutWrites(r.e, func() error {
		return r.e.update(func(tx *txn) error {
			r.buckets.opt = &r.e.opt
			r.buckets.tx = tx
			for _, k := range r.due {
				if err := r.reencryptValue(bucket, k); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// reencryptValue re-encrypts one value. It skips a value that is corrupt or has been removed since
// it was found.
func (r *rekeying) reencryptValue(bucket, k []byte) error {
	tx := r.buckets.tx
	limit := r.e.opt.maxValue()
	switch string(bucket) {
	case string(bucketMeta), string(bucketCounters):
		t := &tx.meta
		if string(bucket) == string(bucketCounters) {
			t = &tx.counters
		}
		v, err := reencrypted(tx, t.get(k))
		if err != nil {
			return nil
		}
		return t.put(k, v)
	case string(bucketMachines):
		h, err := openHead(tx.machines.get(k), k, limit, tx.keys)
		if err != nil {
			return nil
		}
		return r.buckets.putHead(string(k), &h)
	case string(bucketDictionaries), string(bucketCopies):
		d, err := r.e.dictionaries.get(tx, k)
		if err != nil {
			return nil
		}
		return r.e.dictionaries.put(&r.buckets, binary.BigEndian.Uint32(k), binary.BigEndian.Uint32(k[4:]), d)
	}
	return r.reencryptPieces(bucket, k)
}

// reencrypted re-encrypts a stored note, or the machine counts, with the transaction's cipher.
func reencrypted(tx *txn, v []byte) ([]byte, error) {
	h, payload, err := format.ParseSealed(v, maxStep+valueSlack)
	if err == nil {
		payload, _, err = tx.keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, err
	}
	return tx.cipher().AppendValue(nil, h, payload, nil), nil
}

// reencryptPieces re-encrypts a value that may be split into pieces, such as a block or a snapshot.
// Like reencryptValue, it skips a corrupt or missing value.
func (r *rekeying) reencryptPieces(bucket, k []byte) error {
	tx := r.buckets.tx
	trees := tx.summed()
	t := trees[slices.IndexFunc(trees, func(t *tree) bool { return bytes.Equal(t.name, bucket) })]
	number, seq, _, ok := splitValueKey(k)
	if !ok {
		return nil
	}
	h, payload, err := joinPieces(t, &r.joiner, number, seq, r.e.opt.maxValue())
	if err != nil || h.Number != number || h.Seq != seq {
		return nil
	}
	if _, err := r.buckets.remove(t, number, seq, seq); err != nil {
		return err
	}
	return r.buckets.putEncoded(t, h, payload)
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

// roundBytes is the number of page bytes that one round of eachValue reads. It is small so that a
// checkpoint does not wait long for the transaction that re-encrypts them.
var roundBytes = threshold.New("bolt.roundBytes", 1<<20, 1)

// eachValue calls see for each entry of a bucket; see must not retain its arguments. It works in
// rounds of one short read transaction each. If the callback named then is not nil, it is called
// after each round, outside the transaction.
func eachValue(ctx context.Context, e *Engine, bucket []byte, see func(k, v []byte), then func() error) error {
	var from []byte
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return err
		}
		read := int64(0)
		count := func(k, v []byte) {
			read += int64(len(k) + len(v))
			see(k, v)
		}
		err := e.view(func(tx *txn) (err error) {
			t := tree{tx: tx, name: bucket}
			if !t.there() {
				more = false
				return nil
			}
			if root := t.root(); root != 0 {
				f := e.pages(tx)
				from, err = f.Each(root, from, max(1, roundBytes/int(f.Page)), count)
				more = from != nil
				return pageError(err)
			}
			cur := t.cursor() // the bucket is smaller than a page
			for k, v := cur.first(); k != nil; k, v = cur.next() {
				count(k, v)
			}
			more = false
			return nil
		})
		progress.HaveRead(ctx, read)
		if err == nil && then != nil {
			err = then()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
