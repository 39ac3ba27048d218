package health

import (
	"time"

	"github.com/liap-tui/savepoint/internal/run/logonce"
	"github.com/liap-tui/savepoint/report"
)

// corruptFor is how long corruption that a read has found is reported. No later read shows whether it
// was repaired.
const corruptFor = time.Hour

// foundCorruption is the corruption that an operator's reads have found.
type foundCorruption struct {
	latest string
	at     time.Time
	known  logonce.Set
}

// NoteCorrupt records that a read has found the corrupt value what. It reports whether that is the
// first such value of its machine.
func (j *Judge) NoteCorrupt(machine, what string, at time.Time) (first bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.corrupt.latest, j.corrupt.at = what, at
	return j.corrupt.known.First(machine)
}

// judge adds a reason for recent findings, unless the scrub has one.
func (c *foundCorruption) judge(v *verdict) {
	if c.latest != "" && v.at.Sub(c.at) < corruptFor && v.now.Scrub.Damaged == 0 {
		v.add(report.Degraded, "damage", "a read has found that %s is corrupt: keep a backup from before the corruption, and repair the machine with Store.Recover", c.latest)
	}
}
