package core

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/report"
)

// A Source holds copies of machines outside the file. A read uses it when the state cannot be
// reconstructed from the file. A source need not be trusted: its data is accepted only if it
// matches the digest in the machine's head.
type Source interface {
	// Name identifies the source in reports and logs. It must not be "snapshot", "new" or
	// "replaced", which refer to data in the file.
	Name() string
	// Find returns the latest snapshot of a machine at or before record to, in the same bytes as it
	// was stored in the file, and as many of the following records as the source has. The records
	// of an erasable machine are decrypted. If there is no snapshot, the error matches
	// fs.ErrNotExist.
	Find(ctx context.Context, kind, id string, to uint64) (*machinelog.Copy, error)
}

// fromSources computes a state with the help of a mirror or the backup, after the read from the
// file has failed with err. It uses the first source that has the missing data, and returns err if
// none does, or an outage if one interrupts it. Sources are consulted only for corruption; if the
// application cannot apply a record, the application must be fixed.
func (a *attempt) fromSources(ctx context.Context, res *StateResult, err error) (*LoadedState, error) {
	db := a.db
	sourceMayHelp := len(db.Sources) > 0 && IsDamaged(err) && !IsDamagedHead(err)
	if !sourceMayHelp || ctx.Err() != nil {
		return nil, err
	}
	for _, s := range db.Sources {
		state, err := fromSource(ctx, a, s)
		if err == nil {
			if m, ok := s.(mirrors.Source); ok {
				m.CountRebuilt()
			}
			db.Log.Warn("a machine cannot be rebuilt from the file, so it was rebuilt from a copy: call Store.Recover to store the result",
				"kind", a.Kind.Name, "id", a.ID, "seq", state.Seq, "copy", s.Name())
			return state, nil
		}
		if IsOutage(err) {
			return nil, err
		}
		res.Tried = append(res.Tried, report.Attempt{
			Source: s.Name(),
			From:   a.out.From,
			Good:   a.out.From,
			Err:    err.Error(),
		})
	}
	return nil, err
}

// fromSource computes a state from a mirror or the backup. It starts at the source's snapshot,
// applies the source's later records, and then the remaining records from the file. The digest of
// all records must match the machine's head. That proves that the snapshot belongs to this machine,
// and not to an earlier one with the same ID.
func fromSource(ctx context.Context, a *attempt, s Source) (*LoadedState, error) {
	a.start(s.Name())
	head, err := a.log.Walk(ctx, machinelog.Range{}.DespiteHead(), nil)
	if err == nil {
		err = a.setStored(head)
	}
	if err != nil {
		return nil, err
	}
	c, err := s.Find(ctx, a.Kind.StoredName, a.ID, a.lastSeq())
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.New("it has no snapshot of the machine")
	}
	if err == nil {
		c.Snapshot, err = a.db.OpenSnapshot(ctx, a.log.Key, c.Snapshot)
	}
	if err != nil { // Not wrapped: a source that fails is no outage of the database.
		return nil, fmt.Errorf("%v", err)
	}
	if err = a.fromCopy(ctx, c); err == nil {
		err = proveChain(ctx, a)
	}
	if err != nil {
		return nil, err
	}
	return a.result()
}

// fromCopy replays the snapshot and the records in c, which come from a source, and then the file's
// later records up to the attempt's target.
func (a *attempt) fromCopy(ctx context.Context, c *machinelog.Copy) error {
	got, err := a.read(ctx, a.log.In(c), machinelog.NewestSnapshot(a.lastSeq()), attemptOptions{})
	switch {
	case err != nil:
	case got.stop == stopFailed:
		err = got.err
	case got.stop == stopOlder && len(c.Records) == 0:
		return a.fromOlder(ctx)
	case got.stop == stopOlder:
		err = a.startAtSnapshot()
	}
	if err == nil {
		err = a.replayRest(ctx, a.log.In(c), attemptOptions{})
	}
	if err != nil {
		return err
	}
	return a.replayRest(ctx, a.log, attemptOptions{keepTail: true})
}

// proveChain verifies an attempt that has stopped at an earlier point than the latest record. It
// extends the attempt's digest over the remaining records, and compares the result with the digest
// in the head. If the attempt has reached the latest record, attempt.result makes that comparison
// instead.
func proveChain(ctx context.Context, a *attempt) error {
	if a.out.Seq >= a.stored.Seq {
		return nil
	}
	var r Replay
	r.ChainFrom(a.out.Seq, a.out.Head.Digest)
	err := r.Run(ctx, a.log, r.UpTo(a.stored.Seq).Raw(), r.Pass)
	switch {
	case IsDamaged(err):
		return fmt.Errorf("%w: because of this corruption, the snapshot from the mirror or backup cannot be verified to belong to this machine",
			err)
	case err == nil && r.chain.At() != a.out.Latest.Digest:
		return a.corrupt("chain", r.Seq, errors.New("the snapshot belongs to a different machine, or to an earlier one with the same ID"))
	}
	return err
}
