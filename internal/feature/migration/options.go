package migration

import "github.com/liap-tui/savepoint/internal/savepoint"

// Options is converted from the type of the root package, which documents it.
type Options struct {
	To            savepoint.Version
	AcceptLoss    bool
	Restore       bool
	TakeBack      bool
	Workers       int
	Progress      func(done, total int)
	DryRun        bool
	Reason, Actor string
}
