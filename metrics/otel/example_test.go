package otel_test

import (
	"context"
	"fmt"
	"log"

	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/liap-tui/savepoint"
	savepointotel "github.com/liap-tui/savepoint/metrics/otel"
)

// This example passes a database's metrics to an SDK reader. A real server would replace the
// ManualReader with a PeriodicReader and an exporter, such as one for OTLP.
func Example_metrics() {
	db, err := savepoint.Open(savepoint.Memory, nil) // or a file
	must(err)
	reader := metric.NewManualReader(metric.WithProducer(savepointotel.NewProducer(db))) // the histograms
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	_, err = savepointotel.Register(provider, db) // the counters and gauges
	must(err)

	var found metricdata.ResourceMetrics
	must(reader.Collect(context.Background(), &found))
	for _, scope := range found.ScopeMetrics {
		for _, m := range scope.Metrics {
			if m.Name == "savepoint_writing_stopped" || m.Name == "savepoint_commit_duration_seconds" {
				fmt.Println(m.Name)
			}
		}
	}
	must(provider.Shutdown(context.Background()))
	must(db.Close())
	// Unordered output:
	// savepoint_writing_stopped
	// savepoint_commit_duration_seconds
}

type game struct{ Score int }

type scored struct{ Points int }

func (s scored) Apply(g *game, _ savepoint.Meta) error { g.Score += s.Points; return nil }

// This example creates a span for each write. A real server would replace the recorder with an
// exporter.
func Example_traces() {
	spans := tracetest.NewSpanRecorder()
	provider := trace.NewTracerProvider(trace.WithSpanProcessor(spans))
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{savepointotel.TraceWrites(provider)}})
	must(err)
	games, err := savepoint.Register(db, savepoint.Kind[game]{Name: "game", Events: savepoint.Events[game]{"scored": scored{}}})
	must(err)
	_, err = games.Append(context.Background(), "g-1", scored{3})
	must(err)
	must(db.Close()) // The final writes of Close get spans too.
	fmt.Println(spans.Ended()[0].Name())
	must(provider.Shutdown(context.Background()))
	// Output: append game
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
