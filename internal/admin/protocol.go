package admin

import (
	"fmt"

	"github.com/liap-tui/savepoint/engine"
)

// Each change to the calls raises protocol. Each side accepts any peer from oldestProtocol on, even
// a later one, because only the later release knows whether the two can work together.
//
//	1  savepoint 012782b3. Its messages state no number.
//	2  Requests and final frames state the number. The call "notes" is new, and "migrate checked"
//	   is gone. A lookup is sent as "repair".
//	3  The call "vacuum" is new.
const (
	protocol       = 3
	oldestProtocol = 1
)

// stamp sets the fields that are the same in all requests.
func (q *request) stamp() {
	q.Version = protocol
	q.Protocol = 1
	q.KeepOpen = true
}

// checkProtocol returns an error if the peer, which is "server" or "command", is too old. stated is
// the number in its message. Protocol 1 states none, and differs from what came before it in that
// it keeps its connections open.
func checkProtocol(peer string, stated int, keepsOpen bool) error {
	if stated == 0 && keepsOpen {
		stated = 1
	}
	if stated < oldestProtocol {
		return fmt.Errorf("%w: the %s uses admin protocol %d, but the other side needs at least %d: use the command from the server's release, or stop the server",
			engine.ErrUnsupported, peer, stated, oldestProtocol)
	}
	return nil
}
