package async

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"
)

// maxLines is the maximum number of log lines that may be queued for the handler; further lines are
// dropped. Little is lost by that, because the library logs rarely, and the first lines of a burst
// usually tell an operator enough.
const maxLines = 1024

// NewLog returns a logger that passes its lines through a queue to the handler of l. If l is nil,
// warnings and errors go to the handler of slog.Default.
func NewLog(l *slog.Logger) (*Queue, *slog.Logger) {
	h := &handler{to: func() slog.Handler { return slog.Default().Handler() }, least: slog.LevelWarn} // the application may change the default later
	if l != nil {
		h.to, h.least = l.Handler, math.MinInt
	}
	h.queue = NewQueue(maxLines, func(dropped, failed int64) {
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped because the log handler was too slow or panicked", 0)
		r.Add("dropped", dropped, "failed", failed)
		pass(h.to(), r)
	})
	return h.queue, slog.New(h)
}

func pass(to slog.Handler, r slog.Record) {
	if ctx := context.Background(); to.Enabled(ctx, r.Level) {
		_ = to.Handle(ctx, r) // nowhere to report it; slog ignores it too
	}
}

// handler is a slog.Handler that queues its lines. Attributes and groups are applied to the
// application's handler on the queue's goroutine, not on the caller's.
type handler struct {
	queue *Queue
	to    func() slog.Handler
	least slog.Level
	with  []func(slog.Handler) slog.Handler
}

func (h *handler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.least }

func (h *handler) Handle(_ context.Context, given slog.Record) error {
	r := slog.NewRecord(given.Time, given.Level, given.Message, given.PC)
	for a := range given.Attrs {
		if a.Value.Kind() == slog.KindString { // It may be an ID in a buffer that the caller reuses.
			a.Value = slog.StringValue(strings.Clone(a.Value.String()))
		}
		r.AddAttrs(a)
	}
	h.queue.Add(func() {
		to := h.to()
		for _, with := range h.with {
			to = with(to)
		}
		pass(to, r)
	}, false)
	return nil
}

func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.and(func(to slog.Handler) slog.Handler { return to.WithAttrs(attrs) })
}

func (h *handler) WithGroup(name string) slog.Handler {
	return h.and(func(to slog.Handler) slog.Handler { return to.WithGroup(name) })
}

func (h *handler) and(with func(slog.Handler) slog.Handler) slog.Handler {
	return &handler{h.queue, h.to, h.least, append(slices.Clip(h.with), with)}
}
