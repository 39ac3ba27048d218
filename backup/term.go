package backup

import "github.com/liap-tui/savepoint/internal/remote/continuous"

// leaseTerm returns the term, or sequence number, of the lease that this server holds on t. It
// returns 0 if t does not use a lease, and an error if the lease has not been acquired yet.
func leaseTerm(t Target) (uint64, error) {
	if leased, ok := t.(interface{ LeaseTerm() (uint64, error) }); ok {
		return leased.LeaseTerm()
	}
	return 0, nil
}

// currentEnds returns the last generation of each timeline that a restore of the latest state may
// choose from. If the timeline that began last was written under a lease, it is the only choice.
// Changes that an earlier lease holder uploaded after losing the lease can then be restored only by
// naming their generation.
func (f *finder) currentEnds() []*continuous.Generation {
	ends := f.Histories()
	if len(ends) > 1 && f.Starts[ends[0]] != nil && f.Starts[ends[0]].Term > 0 {
		return ends[:1]
	}
	return ends
}
