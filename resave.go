package savepoint

import (
	"bytes"
	"fmt"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A Save is wasteful if the state has at least largeState bytes and has barely changed. A warning
// is logged once a kind's wasteful saves outnumber its other saves of large states by
// wastefulSaves.
const (
	wastefulSaves = 32
	largeState    = 8 << 10 // encoded bytes
)

// resaves counts the wasteful saves of one kind, up to wastefulSaves.
type resaves struct{ count atomic.Int32 }

// noteSave warns, once per kind, about an application that keeps saving nearly the same state.
func (d *draft) noteSave(enc []byte) {
	m, k := d.m, d.m.kind
	count := &k.resaves.count
	if len(enc) < largeState || !m.exists() || count.Load() >= wastefulSaves || k.state.PkgPath() == codec.KeepPackage {
		return
	}
	if tally(count, similar(m.encoded.state, enc), wastefulSaves) {
		d.db.log.Warn(fmt.Sprintf("Save keeps storing all %d bytes of a %s although little has changed: to store only the changes, use package %s, or append events instead", len(enc), k.name, codec.KeepPackage),
			"kind", k.name, "id", m.id)
	}
}

// similar estimates whether most of b also occurs in a. b must have at least largeState bytes. It
// takes a few short pieces of b and looks for each near the corresponding offset in a, so its cost
// does not depend on the size.
func similar(a, b []byte) bool {
	const pieces, length, reach, mayDiffer = 16, 24, 1 << 10, 3
	missing := 0
	for i := range pieces {
		at := (2*i + 1) * len(b) / (2 * pieces)
		near := func(center int) bool {
			from, to := max(0, center-reach), min(len(a), center+reach)
			return from < to && bytes.Contains(a[from:to], b[at:at+length])
		}
		if !near(at) && !near(at+len(a)-len(b)) {
			if missing++; missing > mayDiffer {
				return false
			}
		}
	}
	return true
}
