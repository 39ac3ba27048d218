// Package recorded_test tests that games with Kind.Recorded keep the states that their players saw.
package recorded_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
