package transfer

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// content copies the records and snapshots of one machine. The machine already exists in the
// target, with the right seq and position.
//
// Records are copied in batches through engine.Write.Restore, from the latest batch to the oldest.
// Restore removes all records that are older than its batch, so the opposite order would lose the
// batches already copied.
//
// Only the last write carries the token of the source's head (engine.Head.Token). If the copy is
// interrupted, the tokens therefore differ, and the next Copy copies the machine again.
type content struct {
	*copying
	machine string
	head    engine.Head
	write   engine.Write // the write being built
	size    int
}

// errChanged means that the machine was written to after its head was read.
var errChanged = errors.New("the machine was written to while it was being copied")

func (m *content) copy(ctx context.Context) (err error) {
	if err := m.clear(ctx); err != nil {
		return err
	}
	m.begin()
	h, err := m.from.Load(ctx, m.machine, engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All, Events: true, To: engine.All, Newest: true}, func(it engine.Item) error {
		if it.Err != nil {
			return it.Err
		}
		if m.size+len(it.Bytes) > m.most || (m.limits.MaxItems > 0 && m.write.Items() >= m.limits.MaxItems-2) {
			if err := m.send(ctx); err != nil {
				return err
			}
		}
		m.take(it)
		return nil
	})
	switch {
	case err != nil:
		return err
	case !same(h, m.head):
		return errChanged
	}
	return m.end(ctx, h.Bytes)
}

// clear removes the machine's records and snapshots from the target.
func (m *content) clear(ctx context.Context) error {
	if m.current[m.machine].Number == 0 {
		return nil
	}
	m.begin()
	m.write.TrimTo = m.head.Seq
	_, err := m.to.Load(ctx, m.machine, engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All}, func(it engine.Item) error {
		m.write.Drop = append(m.write.Drop, it.Seq)
		return nil
	})
	if err != nil {
		return err
	}
	return m.add(ctx, m.write, 0)
}

// begin starts a new write that leaves the machine's seq unchanged.
func (m *content) begin() {
	m.write, m.size = engine.Write{Machine: m.machine, Expect: m.head.Seq, Seq: m.head.Seq, Token: m.token()}, 0
}

// take adds a record or snapshot from the source to the write that is being built.
func (m *content) take(it engine.Item) {
	own := bytes.Clone(it.Bytes)
	m.size += len(own)
	if it.Part == engine.PartSnapshot {
		m.rep.Snapshots++
		m.write.Snapshots = append(m.write.Snapshots, engine.Snapshot{Seq: it.Seq, Bytes: own})
		return
	}
	m.rep.Records++
	m.write.Restore = append(m.write.Restore, engine.StoredEvent{Event: engine.Event{Bytes: own, Terms: termsOf(own)}, Seq: it.Seq, Pos: it.Pos})
}

// send queues the write, and starts a new one.
func (m *content) send(ctx context.Context) (err error) {
	w := m.write
	slices.Reverse(w.Restore)
	if w.Kind, w.Schema, err = m.from.Written(ctx, m.machine); err == nil {
		err = m.add(ctx, w, 0)
	}
	m.begin()
	return err
}

// end queues the machine's last write, which carries the source's head. If the machine's oldest
// records were trimmed (removed) in the source, end first writes an empty placeholder for the last
// trimmed record, and then trims that placeholder. Readers of the target's feed thus learn that
// records are missing.
func (m *content) end(ctx context.Context, head []byte) (err error) {
	if lost, is := m.lost[m.machine]; is && (len(m.write.Restore) == 0 || lost.Seq < m.write.Restore[len(m.write.Restore)-1].Seq) {
		m.write.Restore = append(m.write.Restore, engine.StoredEvent{Seq: lost.Seq, Pos: lost.Pos})
		if err := m.send(ctx); err != nil {
			return err
		}
		m.write.TrimTo = lost.Seq
	}
	slices.Reverse(m.write.Restore)
	w := m.write
	w.Head, w.Token = head, m.head.Token
	w.Phase, w.Deleted = phaseOf(head)
	if w.Kind, w.Schema, err = m.from.Written(ctx, m.machine); err != nil {
		return err
	}
	return m.add(ctx, w, 0)
}

// termsOf extracts from an encoded record the fields by which queries find the record.
func termsOf(b []byte) engine.Terms {
	t, _ := record.PeekTerms(b)
	return engine.Terms{Name: string(t.Name), From: string(t.From), To: string(t.To), Actor: string(t.Actor), Origin: t.Origin, Time: t.Time}
}
