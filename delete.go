package savepoint

import (
	"context"
)

// Delete marks a machine as deleted by appending a record. Load then returns ErrDeleted, which
// matches ErrNotFound, but Events, At and Recover still work. A later write to the same ID starts
// again from the initial state (see Kind.New), but the seq keeps counting up. The deletion is
// durable when Delete returns. The errors are the same as for [Store.Append], plus ErrNotFound if
// the machine does not exist.
func (s *Store[S]) Delete(ctx context.Context, id string, opts ...WriteOption) (Head, error) {
	return s.db.delete(ctx, s.kind, id, opts)
}

func (db *DB) delete(ctx context.Context, k *kind, id string, opts []WriteOption) (Head, error) {
	return waitForWrite(ctx, func() *Ack {
		o := newWriteOptions(opts)
		return db.write(ctx, request{k.at(id), opDelete, o}, (*draft).delete)
	})
}
