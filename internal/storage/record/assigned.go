package record

// AssignedSize returns the size of the encoded paths in e.Assigned.
func (e *Envelope) AssignedSize() int {
	if len(e.Assigned) == 0 {
		return 0
	}
	return len(appendStrings(nil, e.Assigned))
}
