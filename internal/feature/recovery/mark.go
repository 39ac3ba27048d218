package recovery

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Mark implements Store.Mark: it appends an error mark, which states that record seq has caused
// problem, and waits until the mark is durable.
func Mark(
	ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64, problem error,
	opts []savepoint.WriteOption,
) (savepoint.Head, error) {
	return core.WaitForWrite(ctx, func() *core.Ack {
		o := savepoint.NewWriteOptions(opts)
		return db.Write(ctx, k.At(id), core.OpMark, o, func(d *core.Draft) error {
			if !d.Machine.Exists() {
				return core.NotFoundError(d.Machine)
			}
			if seq == 0 || seq > d.Machine.Seq {
				return fmt.Errorf("%w: record %d does not exist: the machine is at seq %d",
					savepoint.ErrNoPoint, seq, d.Machine.Seq)
			}
			text := "error"
			if problem != nil {
				text = problem.Error()
			}
			return d.Mark(seq, text)
		})
	})
}
