package handover

import "fmt"

// Each change to the messages raises protocol. A process accepts any peer from oldestProtocol on,
// even a later one, because only the later release knows whether the two can work together.
//
//	1  savepoint 012782b3. Its messages state no number.
//	2  Each message states the number. "extracted" carries no pipe.
const (
	protocol       = 2
	oldestProtocol = 1
)

// A stamp is the part of a message that is the same in all of them.
type stamp struct {
	Protocol int `json:"protocol"`

	// Only protocol 1 reads these fields.
	Version int  `json:"version"`
	HTTP2   bool `json:"http2"`
	Private bool `json:"private"`
}

var ownStamp = stamp{Protocol: protocol, Version: 1, HTTP2: true, Private: true}

// checkProtocol returns an error if the sender of m is too old. m is "extract" or "extracted",
// which precede any change, and whose inventory tells protocol 1 from what came before it.
func checkProtocol(m message, sender string) error {
	theirs := m.Protocol
	if theirs == 0 && m.Protection != nil {
		theirs = 1
	}
	if theirs < oldestProtocol {
		return fmt.Errorf("the %s process uses handover protocol %d, but the other needs at least %d: stop the running process first, and then start the new one", sender, theirs, oldestProtocol)
	}
	if m.Protection == nil {
		return fmt.Errorf("invalid handover message: %q lacks the sender's backup and other external stores", m.Type)
	}
	return nil
}
