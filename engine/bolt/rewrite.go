package bolt

import (
	"bytes"
	"context"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/run/progress"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// roundBytes is the number of page bytes that one round of eachValue reads. It is small so that a
// checkpoint does not wait long for the transaction that rewrites them.
var roundBytes = threshold.New("bolt.roundBytes", 1<<20, 1)

// eachValue calls see for each entry of a bucket; see must not retain its arguments. It works in
// rounds of one short read transaction each. If the callback named then is not nil, it is called
// after each round, outside the transaction.
func eachValue(ctx context.Context, e *Engine, bucket []byte, see func(k, v []byte), then func() error) error {
	var from []byte
	for more := true; more; more = from != nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		read := int64(0)
		count := func(k, v []byte) {
			read += int64(len(k) + len(v))
			see(k, v)
		}
		err := e.view(func(tx *buckets.Tx) (err error) {
			from, err = tx.Tree(string(bucket)).Each(buckets.Walk{Bytes: roundBytes}, from, count)
			return err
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

// rewriteValues calls rewrite with the key of each value in a bucket for which due returns true,
// while the file is in use. Each round of eachValue is followed by one write transaction, so the
// value may have changed or been removed when rewrite is called.
func rewriteValues(ctx context.Context, e *Engine, bucket []byte, due func(v []byte) bool, rewrite func(w *layout.Writer, t *buckets.Tree, k []byte) error) error {
	var keys [][]byte
	see := func(k, v []byte) {
		if due(v) {
			keys = append(keys, bytes.Clone(k))
		}
	}
	w := &layout.Writer{NoCompression: e.opt.noCompression}
	rewriteAll := func(tx *buckets.Tx) error {
		w.Tx = tx
		for _, k := range keys {
			if err := rewrite(w, tx.Tree(string(bucket)), k); err != nil {
				return err
			}
		}
		return nil
	}
	return eachValue(ctx, e, bucket, see, func() error {
		if len(keys) == 0 {
			return nil
		}
		defer func() { keys = keys[:0]; w.End() }()
		return withoutWrites(e, func() error { return e.update(rewriteAll) })
	})
}
