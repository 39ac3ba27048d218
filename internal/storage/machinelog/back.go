package machinelog

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// firstWindow is the number of records that SearchBack requests first.
var firstWindow = threshold.New[uint64]("machinelog.firstWindow", 256, 1)

// SearchBack walks the records up to top, latest first, for a caller that expects to stop soon. An
// engine may read far ahead of a walk, so SearchBack requests ranges of growing width. The caller
// must therefore detect a concurrent rewrite of the log itself.
func (l Log) SearchBack(ctx context.Context, top uint64, fn func(*Entry) error) error {
	stopped := false
	for width := firstWindow; top > 0 && !stopped; width = min(4*width, top) {
		after := top - min(top, width)
		_, err := l.Walk(ctx, Records(after, top).Backward(true), func(e *Entry) error {
			err := fn(e)
			stopped = errors.Is(err, engine.Stop)
			return err
		})
		if err != nil {
			return err
		}
		top = after
	}
	return nil
}
