package cli

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

// warnings is a slog.Handler that prints the library's warnings in the same format as the command's
// other messages.
type warnings struct {
	c     *call
	muted atomic.Bool
}

// Enabled implements slog.Handler.
func (w *warnings) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn && !w.muted.Load()
}

// notClosed identifies the warnings that the last process did not close the file. They belong in a
// server's log, but a command omits them: an application may exit without Close, and the library
// reports separately if anything is corrupt.
const notClosed = "was not closed cleanly"

// Handle implements slog.Handler.
func (w *warnings) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, notClosed) {
		return nil
	}
	var more []string
	r.Attrs(func(a slog.Attr) bool {
		if value := a.Value.String(); value != "" {
			more = append(more, a.Key+" "+value)
		}
		return true
	})
	text := r.Message
	if more != nil {
		text += " (" + strings.Join(more, ", ") + ")"
	}
	w.c.warn(text)
	return nil
}

// WithAttrs implements slog.Handler.
func (w *warnings) WithAttrs(attrs []slog.Attr) slog.Handler { return warningsWith{w, attrs} }

// WithGroup implements slog.Handler.
func (w *warnings) WithGroup(string) slog.Handler { return w }

// warningsWith is a [warnings] that begins the attributes of each record with its own.
type warningsWith struct {
	*warnings
	attrs []slog.Attr
}

// Handle implements slog.Handler.
func (w warningsWith) Handle(ctx context.Context, r slog.Record) error {
	all := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	all.AddAttrs(slices.AppendSeq(slices.Clip(w.attrs), r.Attrs)...)
	return w.warnings.Handle(ctx, all)
}

// WithAttrs implements slog.Handler.
func (w warningsWith) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningsWith{w.warnings, slices.Concat(w.attrs, attrs)}
}

// WithGroup implements slog.Handler.
func (w warningsWith) WithGroup(string) slog.Handler { return w }

// warn prints a warning. It prints each one only once, because a command may open the file
// repeatedly.
func (c *call) warn(text string) {
	if _, said := c.warned.LoadOrStore(text, true); !said {
		fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.folded(term.Printable(withoutSecrets(text))))
	}
}
