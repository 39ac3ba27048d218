package extract

import (
	"bytes"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// groupBytes is roughly how many bytes a Writer buffers before it commits them to the extract.
var groupBytes = threshold.New("rehearsal.groupBytes", 4<<20, 256)

// A Writer copies machines into an extract. Their records keep their bytes and seqs, but not their
// positions. Corrupt values are omitted, so they are missing in the extract.
type Writer struct {
	from, to engine.Engine
	steps    []engine.Step
	bytes    int

	sample      []Finished
	sampleBytes int
}

// NewWriter returns a Writer that copies into an empty engine.
func NewWriter(from, to engine.Engine) *Writer { return &Writer{from: from, to: to} }

// A Machine describes a machine for Writer.Copy or Writer.Sample to copy.
type Machine struct {
	Key     string
	Kind    uint32
	Schema  uint64
	Records uint64   // an estimate
	Excerpt *Excerpt // what to copy, or nil for the entire log

	Latest *engine.Snapshot // an additional snapshot, or nil
	Token  [16]byte         // of the head from which Latest was taken
}

// Copy copies a machine into the extract, unless the machine no longer exists. If reading the
// machine from the source database fails, Copy removes the parts that it has already copied.
func (w *Writer) Copy(ctx context.Context, m *Machine) error {
	var snapshots []engine.Snapshot
	next := engine.Write{Machine: m.Key, Kind: m.Kind, Schema: m.Schema, Events: make([]engine.Event, 0, min(m.Records, 1024))}
	size := 0
	all := machinelog.Snapshots(engine.All).AndRecords(engine.All).Raw()
	head, err := w.logOf(m).Walk(ctx, all, func(it *machinelog.Entry) error {
		switch {
		case it.Err != nil:
			return nil
		case it.IsSnapshot:
			snapshots = append(snapshots, engine.Snapshot{Seq: it.Seq, Bytes: bytes.Clone(it.Bytes)})
			return nil
		case len(next.Events) > 0 && (it.Seq != next.Seq+1 || size > groupBytes):
			if err := w.add(ctx, &next); err != nil {
				return err
			}
			size = 0
		}
		b := bytes.Clone(it.Bytes)
		next.Seq, next.Events, size = it.Seq, append(next.Events, engine.Event{Bytes: b, Terms: termsOf(b)}), size+len(b)
		return nil
	})
	if err != nil || head.Number == 0 {
		if next.Expect > 0 {
			err = errors.Join(err, w.add(ctx, &engine.Write{Machine: m.Key, Expect: next.Expect, Purge: true}))
		}
		return err
	}
	if len(next.Events) > 0 && next.Seq != head.Seq {
		if err := w.add(ctx, &next); err != nil {
			return err
		}
	}
	stored := len(snapshots) > 0 && snapshots[len(snapshots)-1].Seq == head.Seq
	if m.takesLatest(&head) && !stored {
		snapshots = append(snapshots, *m.Latest)
	}
	phase, deleted, _ := record.PeekPhase(head.Bytes)
	next.Seq = head.Seq
	next.Head = head.Bytes
	next.Token = head.Token
	next.Phase = string(phase)
	next.Deleted = deleted
	for _, s := range snapshots {
		size += len(s.Bytes)
		if size > groupBytes && len(next.Snapshots) > 0 {
			if err := w.add(ctx, &next); err != nil {
				return err
			}
			size = len(s.Bytes)
		}
		next.Snapshots = append(next.Snapshots, s)
	}
	return w.add(ctx, &next)
}

func (w *Writer) logOf(m *Machine) machinelog.Log {
	if m.Excerpt != nil {
		return machinelog.Log{Source: m.Excerpt, Key: m.Key}
	}
	return machinelog.Log{Source: w.from, Key: m.Key}
}

// takesLatest reports whether the snapshot m.Latest can be added to the copy of the machine, whose
// current head is given. It cannot if the machine has been written to since the snapshot was taken.
func (m *Machine) takesLatest(head *engine.Head) bool {
	return m.Latest != nil && head.Token == m.Token && record.Encrypted(head.Bytes) == record.Encrypted(m.Latest.Bytes)
}

func termsOf(event []byte) engine.Terms {
	t, _ := record.PeekTerms(event)
	return engine.Terms{Name: string(t.Name), From: string(t.From), To: string(t.To), Actor: string(t.Actor), Origin: t.Origin, Time: t.Time}
}

// add buffers a copy of write, and commits the buffer if it is full. It resets *write, so that the
// caller can reuse it for the next part of the same machine.
func (w *Writer) add(ctx context.Context, write *engine.Write) error {
	w.steps = append(w.steps, engine.Step{Writes: []engine.Write{*write}})
	w.bytes += len(write.Head)
	for i := range write.Events {
		w.bytes += len(write.Events[i].Bytes)
	}
	for _, s := range write.Snapshots {
		w.bytes += len(s.Bytes)
	}
	write.Expect = write.Seq
	write.Events = nil
	write.Snapshots = nil
	if w.bytes < groupBytes {
		return nil
	}
	return w.flush(ctx)
}

func (w *Writer) flush(ctx context.Context) error {
	if len(w.steps) == 0 {
		return nil
	}
	results := make([]engine.Result, len(w.steps))
	err := w.to.Commit(ctx, w.steps, results)
	for i := 0; i < len(results) && err == nil; i++ {
		err = results[i].Err
	}
	w.steps, w.bytes = nil, 0
	return err
}

// Finish completes the extract. It commits the buffered machines, copies the named notes if the
// source database has them, and stores the sample and the manifest m.
func (w *Writer) Finish(ctx context.Context, names []string, m *Manifest) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	for _, name := range names {
		value, err := w.from.Note(ctx, name)
		if value != nil && err == nil {
			err = w.to.SetNote(ctx, name, value)
		}
		if err != nil && !errors.Is(err, engine.ErrDamaged) && !errors.Is(err, engine.ErrCorrupt) {
			return err
		}
	}
	if len(w.sample) > 0 {
		if err := sampleNote.Write(ctx, notes.Store{Engine: w.to}, w.sample); err != nil {
			return err
		}
	}
	b, err := codec.Marshal(m)
	if err == nil {
		err = closingNote.Write(ctx, notes.Store{Engine: w.to}, m.Closing)
	}
	if err != nil {
		return err
	}
	return manifestNote.Write(ctx, notes.Store{Engine: w.to}, b)
}
