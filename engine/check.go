package engine

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// A CheckReport describes the findings of a Check.
type CheckReport struct {
	// Entries is the number of values read. It is 0 if nothing was compared.
	Entries int64
	// Bytes is the total stored size of those values and their keys.
	Bytes int64
	// Damaged is the number of corrupt values, meaning those with a wrong checksum or stored under
	// the wrong key. Each belongs to a machine or a note, and reading that machine or note also
	// reports the corruption.
	Damaged int64
	// Differs lists the buckets whose contents differ from what was written, for example because
	// values are missing. Differences that are due to corrupt values are counted in Damaged
	// instead.
	Differs []Difference
	Time    time.Duration
}

// OK reports whether any values were compared and all of them match what was written.
func (r CheckReport) OK() bool { return r.Entries > 0 && r.Damaged == 0 && len(r.Differs) == 0 }

// A Difference describes a bucket whose contents differ from what was written, because some of its
// pages are lost, stale or misplaced.
type Difference struct {
	Bucket  string
	Entries int64 // number of values that the bucket contains
	Written int64 // number of values that the bucket should contain
}

// String returns a description of the difference.
func (d Difference) String() string {
	if d.Entries == d.Written {
		return fmt.Sprintf("bucket %s has %s, but %s content differs from what was written", d.Bucket, plural.Count(d.Entries, "entry"), plural.Pick(d.Entries, "its", "their"))
	}
	return fmt.Sprintf("bucket %s has %s, but %d %s written", d.Bucket, plural.Count(d.Entries, "entry"), d.Written, plural.Pick(d.Written, "was", "were"))
}

// LogValue returns the report as a group of attributes.
func (r CheckReport) LogValue() slog.Value {
	var differs []string
	for _, d := range r.Differs {
		differs = append(differs, d.String())
	}
	return slog.GroupValue(slog.Int64("entries", r.Entries), slog.Int64("bytes", r.Bytes), slog.Int64("damaged", r.Damaged),
		slog.String("differs", strings.Join(differs, "; ")), slog.Duration("time", r.Time))
}
