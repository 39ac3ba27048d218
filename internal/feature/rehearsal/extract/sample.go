package extract

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// sampleNote holds the finished machines of an extract. As ordinary machines, they would be
// scanned and counted, and a warm start might load them.
var sampleNote = notes.Declare[[]Finished](notes.Spec{Name: record.NoteSample, What: "the sample of finished machines", IfCorrupt: notes.Ignore})

// MaxSampleBytes limits the records and snapshots in sampleNote.
const MaxSampleBytes = 32 << 20

// omittedBytes is the memory that a record in a gap takes in Finished.Records.
const omittedBytes = 24

// Finished is a machine of the sample, with the bytes that its source has stored. As in a
// [Manifest], the fields must not change.
type Finished struct {
	Key       string
	Kind      uint32
	Seq       uint64
	Head      []byte
	Records   [][]byte // consecutive, up to Seq; those in a gap are empty
	Snapshots map[uint64][]byte
}

// Sample adds a finished machine to the sample, unless it is corrupt or the sample would exceed
// limit bytes.
func (w *Writer) Sample(ctx context.Context, m *Machine, limit int) (added bool, _ error) {
	f := Finished{Key: m.Key, Kind: m.Kind, Snapshots: map[uint64][]byte{}}
	size := w.sampleBytes
	usable := true
	all := machinelog.Snapshots(engine.All).AndRecords(engine.All).Raw()
	head, err := w.logOf(m).Walk(ctx, all, func(it *machinelog.Entry) error {
		omitted := 0
		if !it.IsSnapshot && f.Seq > 0 {
			omitted = int(min(it.Seq-f.Seq-1, MaxSampleBytes))
		}
		size += len(it.Bytes) + omitted*omittedBytes
		switch {
		case it.Err != nil || size > limit:
			usable = false
			return engine.Stop
		case it.IsSnapshot:
			f.Snapshots[it.Seq] = bytes.Clone(it.Bytes)
		default:
			f.Seq = it.Seq
			f.Records = append(f.Records, make([][]byte, omitted)...)
			f.Records = append(f.Records, bytes.Clone(it.Bytes))
		}
		return nil
	})
	if err != nil || !usable || head.Number == 0 || head.Seq != f.Seq {
		return false, err
	}
	if m.takesLatest(&head) {
		f.Snapshots[m.Latest.Seq] = m.Latest.Bytes
		size += len(m.Latest.Bytes)
	}
	f.Head = head.Bytes
	w.sample = append(w.sample, f)
	w.sampleBytes = size
	return true, nil
}

// ReadSample returns the finished machines of an extract. There are none in an ordinary database.
func ReadSample(ctx context.Context, e engine.Engine) ([]Finished, error) {
	return sampleNote.Read(ctx, notes.Store{Engine: e})
}

// WithSample returns e, with a Load that also finds the machines of its sample, if it has a readable
// one. Scans and counts still omit them. They are kept in scratch, an empty engine in memory.
func WithSample(ctx context.Context, e, scratch engine.Engine) engine.Engine {
	sample, err := ReadSample(ctx, e)
	if err != nil || len(sample) == 0 {
		return e
	}
	var steps []engine.Step
	for i := range sample {
		steps = sample[i].appendSteps(steps)
	}
	// A machine that cannot be stored is not found, and so not counted as rehearsed.
	_ = scratch.Commit(ctx, steps, make([]engine.Result, len(steps)))
	return &sampleLayer{Engine: e, sample: scratch}
}

// appendSteps appends a step for each run of records.
func (f *Finished) appendSteps(steps []engine.Step) []engine.Step {
	w := engine.Write{Machine: f.Key, Kind: f.Kind, Head: f.Head}
	for i, b := range f.Records {
		switch {
		case len(b) > 0:
			w.Seq = f.Seq - uint64(len(f.Records)-1-i)
			w.Events = append(w.Events, engine.Event{Bytes: b})
		case len(w.Events) > 0:
			steps = append(steps, engine.Step{Writes: []engine.Write{w}})
			w.Expect = w.Seq
			w.Events = nil
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(f.Snapshots)) {
		w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: seq, Bytes: f.Snapshots[seq]})
	}
	return append(steps, engine.Step{Writes: []engine.Write{w}})
}

// sampleLayer implements contract.Layer.
type sampleLayer struct {
	engine.Engine
	sample engine.Engine
}

func (l *sampleLayer) Inner() engine.Engine { return l.Engine }

func (l *sampleLayer) Heads(ctx context.Context, machines []string, fn func(machine string, h engine.Head) error) error {
	return contract.HeadsByLoad(ctx, l, machines, fn)
}

func (l *sampleLayer) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	head, err := l.Engine.Load(ctx, machine, want, fn)
	if err != nil || head.Number != 0 {
		return head, err
	}
	return l.sample.Load(ctx, machine, want, fn)
}
