// Package changes tells package view when a machine has changed. The root package sets its functions, which take a *savepoint.DB.
package changes

import "context"

// Subscription is to one machine.
type Subscription struct {
	Changed <-chan struct{} // closed soon after the next write to the machine, and when writing has ended
	Closed  <-chan struct{} // closed with the database
	Ended   error           // why there will be no further write; nil as long as there may be one
	Stop    func()
}

var (
	// Subscribe subscribes to a machine of a registered kind. What is written before is found by a read that begins afterwards.
	Subscribe func(db any, kind, id string) Subscription
	// Read is Store.Load. It returns a *savepoint.State and the digest of the records that lead to
	// it, which a redaction changes although it adds no record.
	Read func(ctx context.Context, db any, kind, id string) (state any, digest [16]byte, err error)
	// MayWait returns an error that matches ErrNested in a callback, which would keep its machine's lock until somebody writes.
	MayWait func(db any) error
)
