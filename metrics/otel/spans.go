package otel

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// TraceWrites returns Hooks that create a span for each write. A write to several machines gets one
// span per machine. A write that is rejected or not stored also gets a span, with an error status
// and the cause. The span's name is the operation and the kind, such as "append cards". Its
// attributes are savepoint.operation, savepoint.kind, savepoint.id, savepoint.seq and
// savepoint.events (the names of the events).
//
// Hooks are called after the write, and do not receive the caller's context. Each span is therefore
// the root of its own trace, and the provider's sampler decides which spans are kept. A span starts
// when the write method was called, and ends when the write became durable.
func TraceWrites(provider trace.TracerProvider) savepoint.Hooks {
	tracer := provider.Tracer(scope)
	write := func(w report.Write) {
		_, span := tracer.Start(context.Background(), w.Op+" "+validText(w.Kind), trace.WithTimestamp(w.Ended.Add(-w.Took)), trace.WithAttributes(attributesOfWrite(&w)...))
		if w.Err != nil {
			span.SetStatus(codes.Error, validText(w.Err.Error()))
		}
		span.End(trace.WithTimestamp(w.Ended))
	}
	return savepoint.Hooks{Committed: write, Refused: write}
}

func attributesOfWrite(w *report.Write) []attribute.KeyValue {
	events := make([]string, len(w.Events))
	for i, e := range w.Events {
		events[i] = validText(e.Name)
	}
	return []attribute.KeyValue{
		attribute.String("savepoint.operation", w.Op),
		attribute.String("savepoint.kind", validText(w.Kind)),
		attribute.String("savepoint.id", validText(w.ID)),
		attribute.Int64("savepoint.seq", int64(w.Seq)),
		attribute.StringSlice("savepoint.events", events),
	}
}

// validText replaces bytes that are not UTF-8. OTLP cannot encode them, so the exporter would drop
// the entire batch of spans.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
