package otel_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/liap-tui/savepoint"
	savepointotel "github.com/liap-tui/savepoint/metrics/otel"
	"github.com/liap-tui/savepoint/report"
)

// TestTraceWrites_OfADatabase makes two writes, and a third that a rule refuses. Close then stores
// whatever is still pending.
func TestTraceWrites_OfADatabase(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{savepointotel.TraceWrites(provider)}})
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
	require.NoError(t, err)
	before := time.Now()
	_, err = s.Append(t.Context(), "t-1", added{1})
	require.NoError(t, err)
	_, err = s.Update(t.Context(), "t-1", func(m *savepoint.Machine[tally]) error {
		return errors.Join(m.Append(added{2}), m.Append(added{3}))
	})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "t-1", added{-1})
	require.Error(t, err)
	require.NoError(t, db.Close())

	ended := spans.Ended()
	require.Len(t, ended, 4)
	for i, want := range []struct {
		name, operation string
		seq             int64
		events          []string
	}{
		{"append tally", "append", 1, []string{"added"}},
		{"update tally", "update", 3, []string{"added", "added"}},
		{"append tally", "append", 3, []string{}},
		{"flush tally", "flush", 3, []string{}},
	} {
		got := ended[i]
		assert.Equal(t, want.name, got.Name())
		assert.ElementsMatch(t, []attribute.KeyValue{
			attribute.String("savepoint.operation", want.operation), attribute.String("savepoint.kind", "tally"), attribute.String("savepoint.id", "t-1"),
			attribute.Int64("savepoint.seq", want.seq), attribute.StringSlice("savepoint.events", want.events),
		}, got.Attributes())
		assert.False(t, got.StartTime().Before(before))
		assert.False(t, got.Parent().IsValid(), "a trace of its own")
	}
	assert.Equal(t, codes.Unset, ended[0].Status().Code)
	assert.Equal(t, codes.Error, ended[2].Status().Code)
	assert.Contains(t, ended[2].Status().Description, "-1 is less than 0")
}

// TestTraceWrites_Start checks that a span lasts as long as its write, and ends when the write
// ended.
func TestTraceWrites_Start(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	hooks := savepointotel.TraceWrites(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	ended := time.Now().Add(-time.Minute) // The hook was called late.
	hooks.Committed(report.Write{Kind: "tally", Op: "save", Took: time.Hour, Ended: ended})
	require.Len(t, spans.Ended(), 1)
	span := spans.Ended()[0]
	assert.Equal(t, time.Hour, span.EndTime().Sub(span.StartTime()))
	assert.True(t, ended.Equal(span.EndTime()))
}

func TestTraceWrites_InvalidText(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	hooks := savepointotel.TraceWrites(trace.NewTracerProvider(trace.WithSpanProcessor(spans)))
	hooks.Refused(report.Write{Kind: "tally", ID: "t\xff", Op: "save", Err: errors.New("no \xff"), Ended: time.Now()})
	require.Len(t, spans.Ended(), 1)
	assert.Contains(t, spans.Ended()[0].Attributes(), attribute.String("savepoint.id", "t\uFFFD"))
	assert.Equal(t, "no \uFFFD", spans.Ended()[0].Status().Description)
}
