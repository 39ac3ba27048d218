package record

// convertFormat1 moves the strings of a record from file format 1 to the fields that hold them now.
// Format 1 had no Because or Report. A record with a saved state used Error in place of Because. A
// record with a restored state used Cause in place of Because, and Error in place of Report. Such a
// record has a Reason, unlike an error mark.
func (e *Envelope) convertFormat1() {
	if e.Reason == Restored {
		e.Because = e.Cause
		e.Cause = ""
		e.Report = e.Error
	} else {
		e.Because = e.Error
	}
	e.Error = ""
}
