package extract

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// An Excerpt holds parts of a machine's log, in order, and a head that describes them.
type Excerpt struct {
	Head      engine.Head
	Snapshots []engine.Snapshot
	Records   []engine.Item
}

// Seal encrypts the excerpt with the secret of the machine that has the given key.
func (x *Excerpt) Seal(secret *record.Secret, key string) {
	x.Head.Bytes = secret.SealHead(key, x.Head.Bytes)
	for i, s := range x.Snapshots {
		x.Snapshots[i].Bytes = secret.SealSnapshot(key, s.Bytes)
	}
	for i, r := range x.Records {
		x.Records[i].Bytes = secret.SealEvent(key, r.Seq, r.Bytes)
	}
}

// Load implements machinelog.Source for a Writer, which always wants everything.
func (x *Excerpt) Load(_ context.Context, _ string, _ engine.LoadRange, fn func(engine.Item) error) (_ engine.Head, err error) {
	for i := 0; i < len(x.Snapshots) && err == nil; i++ {
		err = fn(engine.Item{Part: engine.PartSnapshot, Seq: x.Snapshots[i].Seq, Bytes: x.Snapshots[i].Bytes})
	}
	for i := 0; i < len(x.Records) && err == nil; i++ {
		err = fn(x.Records[i])
	}
	if errors.Is(err, engine.Stop) {
		err = nil
	}
	return x.Head, err
}
