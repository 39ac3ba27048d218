package prometheus_test

import (
	"bufio"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/liap-tui/savepoint"
	savepointprometheus "github.com/liap-tui/savepoint/metrics/prometheus"
)

// This example adds a database's metrics to those that a server already exports. A server without
// metrics of its own needs neither this package nor client_golang: monitor.MetricsHandler is
// enough.
func Example() {
	db, err := savepoint.Open(savepoint.Memory, nil) // or a file
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	registry := prometheus.NewRegistry() // or prometheus.DefaultRegisterer
	registry.MustRegister(savepointprometheus.NewCollector(db))
	handler := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})

	answer := httptest.NewRecorder() // Simulate a scrape.
	handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), "writing_stopped") {
			fmt.Println(lines.Text())
		}
	}
	// Output:
	// # HELP savepoint_writing_stopped 1 if the database no longer accepts writes.
	// # TYPE savepoint_writing_stopped gauge
	// savepoint_writing_stopped{database=":memory:"} 0
}
