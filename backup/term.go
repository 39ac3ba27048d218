package backup

// leaseTerm returns the term of the lease under which a target is written, or 0 if it has no lease.
// It returns an error until the lease has been acquired.
func leaseTerm(t Target) (uint64, error) {
	if leased, ok := t.(interface{ LeaseTerm() (uint64, error) }); ok {
		return leased.LeaseTerm()
	}
	return 0, nil
}

// current returns the candidate histories for a restore of the latest state. If the history that
// began last was written under a lease, it is the only candidate: whatever an earlier holder stored
// too late can be restored only by naming its generation.
func (f *finder) current() []*generation {
	ends := f.histories()
	if len(ends) > 1 && f.starts[ends[0]] != nil && f.starts[ends[0]].Term > 0 {
		return ends[:1]
	}
	return ends
}
