// Package monitoring_test tests hooks, statistics, health and anomalies.
package monitoring_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
