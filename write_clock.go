package savepoint

import (
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// timeOfRecords returns the timestamp for a write's records, in microseconds since 1970. It
// normally calls Options.Now. If Options.Now is time.Now, it saves that call by using read, a
// recent clock reading. It does not use read if the machine already has a record with a later time,
// because the machine's timestamps would go backward.
func (db *DB) timeOfRecords(m *machine, read time.Time) (int64, error) {
	if db.opt.wallClock && !read.IsZero() {
		if now, err := storedNow(read); err == nil && now >= m.h.Updated {
			return now, nil
		}
	}
	return storedNow(db.opt.Now())
}

// storedNow converts a result of Options.Now to its stored form. It returns an error if the time is
// out of range.
func storedNow(t time.Time) (int64, error) {
	us := t.UnixMicro()
	if time.UnixMicro(us).Unix() != t.Unix() {
		return 0, fmt.Errorf("the time %v from Options.Now cannot be stored: use one within 290,000 years of 1970", t)
	}
	return us, nil
}

// micros converts a time to its stored form, microseconds since 1970. A time that is out of range
// is clamped.
func micros(t time.Time) int64 { return record.Micros(t) }

// stored converts stored microseconds to a time in UTC.
func stored(us int64) time.Time { return time.UnixMicro(us).UTC() }
