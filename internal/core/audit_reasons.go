package core

import (
	"slices"
	"sync"
	"sync/atomic"
)

// lossLog holds the reasons of the sort "lossy" for the health report.
type lossLog struct {
	mu      sync.Mutex
	reasons []string

	notNormalized atomic.Int64 // kinds whose Kind.Normalized was disproved
}

// maxLossReasons is the maximum number of such reasons. Further ones are only logged.
const maxLossReasons = 20

// add adds a reason to the health report.
func (l *lossLog) add(reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.reasons) < maxLossReasons {
		l.reasons = append(l.reasons, reason)
	}
}

func (l *lossLog) healthReasons() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.reasons)
}
