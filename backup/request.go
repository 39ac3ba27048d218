package backup

import "github.com/liap-tui/savepoint/internal/remote/lineage"

func init() {
	lineage.RequestCopy = func(k any) <-chan struct{} { return k.(*Continuous).requestCopy() }
}

// requestCopy implements [lineage.RequestCopy]. Unlike needCopy, it does not mark the backup as
// incomplete, because the log has no gap.
func (c *Continuous) requestCopy() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored := make(chan struct{})
	c.requests = append(c.requests, stored)
	signal(c.copyNow)
	return stored
}
