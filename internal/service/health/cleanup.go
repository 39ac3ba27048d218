package health

import (
	"time"

	"github.com/liap-tui/savepoint/report"
)

// Unencrypted returns the reason for a file whose conversion to the current key has failed.
func Unencrypted(err error) []report.HealthReason {
	var v verdict
	v.add(report.Degraded, "encryption", "the file's older data cannot be encrypted with the current key: %v", err)
	return v.Reasons
}

// Unvacuumed returns the reason for a file that still holds what was erased at the given time.
func Unvacuumed(since time.Time, because string) []report.HealthReason {
	var v verdict
	v.add(report.Degraded, "vacuum", "data that was erased or re-encrypted at %s is still in the file, because %s", since.UTC().Format(time.RFC3339), because)
	return v.Reasons
}
