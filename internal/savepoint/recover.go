package savepoint

import "github.com/liap-tui/savepoint/report"

// A Recovery describes a past recovery of a machine.
type Recovery struct {
	Meta   // metadata of the record that the recovery appended
	Report report.Recover
}
