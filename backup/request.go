package backup

import "github.com/liap-tui/savepoint/internal/remote/lineage"

func init() {
	lineage.RequestCopy = func(k any) <-chan struct{} { return k.(*Continuous).requestCopy() }
}

// requestCopy implements [lineage.RequestCopy]. Unlike needCopy, it does not mark the backup as
// incomplete, because the log has no gap.
func (k *Continuous) requestCopy() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	stored := make(chan struct{})
	k.requests = append(k.requests, stored)
	signal(k.copyNow)
	return stored
}
