package bolt

import "github.com/liap-tui/savepoint/internal/bridge"

func init() {
	bridge.ProtectionOf = func(engine any) (bridge.Protection, bool) {
		e, ok := engine.(*Engine)
		if !ok {
			return bridge.Protection{}, false
		}
		return bridge.Protection{Encrypted: e.opt.keys != nil, BackedUp: e.opt.subscriber != nil}, true
	}
}
