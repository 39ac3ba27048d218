package etcd

import (
	"time"

	"github.com/liap-tui/savepoint/engine"
)

var _ engine.Timeouter = (*shardEngine)(nil)

// Timeout implements [engine.Timeouter]. It returns [Options.Timeout], or its default.
func (s *shardEngine) Timeout() time.Duration { return s.opt.Timeout }
