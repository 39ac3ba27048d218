package engine_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
)

// logEngine is a minimal engine. It appends every step to a file, and keeps the file's entire
// content in memory. It implements engine.Engine and none of the optional interfaces.
type logEngine struct {
	mu       sync.RWMutex
	file     *os.File
	failed   error // once set, the state of the end of the file is unknown
	machines map[string]*stored
	notes    map[string][]byte
	number   uint64 // the last machine number assigned
	pos      uint64 // the last position assigned
}

// stored is a machine. Its slices and their bytes are replaced, never changed.
type stored struct {
	head      engine.Head
	count     engine.Count
	snapshots []engine.Snapshot    // by seq
	events    []engine.StoredEvent // by seq
}

// entry is what one write to the file stores: steps, or a note.
type entry struct {
	Steps []engine.Step
	Note  string
	Value []byte // nil removes the note
	Empty bool   // gob does not distinguish nil from an empty slice
}

// openLog opens or creates the file. It truncates a partial entry that a crash left at the end,
// which is safe because that entry was never acknowledged.
func openLog(path string) (*logEngine, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	e := &logEngine{file: file, machines: map[string]*stored{}, notes: map[string][]byte{}}
	whole, err := e.replay()
	if err == nil {
		err = file.Truncate(whole)
	}
	if err == nil {
		_, err = file.Seek(whole, io.SeekStart)
	}
	if err == nil && whole == 0 {
		err = e.append(&entry{}) // the store exists from now on
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return e, nil
}

func (e *logEngine) replay() (whole int64, err error) {
	all, err := io.ReadAll(e.file)
	for rest := all; err == nil && len(rest) >= 8; whole = int64(len(all) - len(rest)) {
		size, sum := binary.BigEndian.Uint32(rest), binary.BigEndian.Uint32(rest[4:])
		if rest = rest[8:]; uint64(size) > uint64(len(rest)) || crc32.ChecksumIEEE(rest[:size]) != sum {
			return whole, nil
		}
		var en entry
		if err = gob.NewDecoder(bytes.NewReader(rest[:size])).Decode(&en); err == nil {
			e.apply(&en)
		}
		rest = rest[size:]
	}
	return whole, err
}

// append makes an entry durable.
func (e *logEngine) append(en *entry) error {
	b := bytes.NewBuffer(make([]byte, 8))
	err := gob.NewEncoder(b).Encode(en)
	if err == nil {
		binary.BigEndian.PutUint32(b.Bytes(), uint32(b.Len()-8))
		binary.BigEndian.PutUint32(b.Bytes()[4:], crc32.ChecksumIEEE(b.Bytes()[8:]))
		_, err = e.file.Write(b.Bytes())
	}
	if err == nil {
		err = e.file.Sync()
	}
	e.failed = err
	return err
}

// usable returns the reason why the engine cannot be used, or nil.
func (e *logEngine) usable(ctx context.Context) error { return cmp.Or(ctx.Err(), e.failed) }

// Commit validates the steps in order, each against the state that the previous ones leave, and
// makes all accepted steps durable together. After a file error the group is in doubt. The error
// then does not match ErrNothingStored, so savepoint stops writing until the file is reopened.
func (e *logEngine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.usable(ctx); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	var accepted entry
	for i := range steps {
		if out[i] = e.commitStep(&steps[i]); out[i].Err == nil {
			accepted.Steps = append(accepted.Steps, steps[i])
		}
	}
	if len(accepted.Steps) == 0 {
		return nil
	}
	return e.append(&accepted)
}

func (e *logEngine) commitStep(s *engine.Step) engine.Result {
	if err := cmp.Or(s.Check(), e.Limits().Check(s)); err != nil {
		return engine.Result{Err: err}
	}
	var added uint64
	for i := range s.Writes {
		var head engine.Head
		if m := e.machines[s.Writes[i].Machine]; m != nil {
			head = m.head
		}
		if err := s.Writes[i].Conflict(head.Seq, head.Token); err != nil {
			return engine.Result{Err: err}
		}
		if !s.Writes[i].Purge {
			added += s.Writes[i].Seq - s.Writes[i].Expect
		}
	}
	if added > engine.MaxSeq-e.pos {
		return engine.Result{Err: errors.New("no positions left")}
	}
	pos := make([]uint64, len(s.Writes))
	for i := range s.Writes {
		pos[i] = e.write(&s.Writes[i])
	}
	return engine.Result{Pos: pos}
}

func (e *logEngine) apply(en *entry) {
	for i := range en.Steps {
		e.commitStep(&en.Steps[i])
	}
	if en.Empty {
		en.Value = []byte{}
	}
	if e.notes[en.Note] = en.Value; en.Value == nil {
		delete(e.notes, en.Note)
	}
}

// write stores an accepted write and returns the position of its last record. A concurrent Load may
// still be reading the old machine, so write replaces it instead of modifying it.
func (e *logEngine) write(w *engine.Write) uint64 {
	if w.Purge {
		delete(e.machines, w.Machine)
		return 0
	}
	var m stored
	if old := e.machines[w.Machine]; old != nil {
		m = *old
	} else {
		e.number++
		m.head.Number = e.number
	}
	if w.Seq > w.Expect {
		e.pos += w.Seq - w.Expect
		m.head.Pos = e.pos
	}
	m.head.Seq, m.head.Token, m.head.Bytes = w.Seq, w.Token, bytes.Clone(w.Head)
	m.count = engine.Count{Kind: w.Kind, Schema: w.Schema, Phase: w.Phase, Deleted: w.Deleted}
	m.snapshots = slices.DeleteFunc(slices.Clone(m.snapshots), func(s engine.Snapshot) bool { return slices.Contains(w.Drop, s.Seq) })
	for _, s := range w.Snapshots {
		i, found := slices.BinarySearchFunc(m.snapshots, s.Seq, func(o engine.Snapshot, seq uint64) int { return cmp.Compare(o.Seq, seq) })
		if found {
			m.snapshots = slices.Delete(m.snapshots, i, i+1)
		}
		m.snapshots = slices.Insert(m.snapshots, i, engine.Snapshot{Seq: s.Seq, Bytes: bytes.Clone(s.Bytes)})
	}
	m.changeEvents(w)
	e.machines[w.Machine] = &m
	return m.head.Pos
}

func (m *stored) changeEvents(w *engine.Write) {
	for i, ev := range w.Events {
		back := uint64(len(w.Events) - 1 - i)
		m.events = append(m.events, keep(engine.StoredEvent{Event: ev, Seq: w.Seq - back, Pos: m.head.Pos - back}))
	}
	gone := w.TrimTo
	var restored []engine.StoredEvent
	for _, ev := range w.Restore {
		restored, gone = append(restored, keep(ev)), ev.Seq
	}
	for len(m.events) > 0 && m.events[0].Seq <= gone {
		m.events = m.events[1:]
	}
	if restored != nil {
		m.events = append(restored, m.events...)
	}
}

// keep copies the bytes, because the caller may reuse a step's buffers after Commit.
func keep(ev engine.StoredEvent) engine.StoredEvent {
	ev.Bytes = bytes.Clone(ev.Bytes)
	return ev
}

// Load finds the machine under the lock and calls fn without it.
func (e *logEngine) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	e.mu.RLock()
	m, err := e.machines[machine], e.usable(ctx)
	e.mu.RUnlock()
	if err != nil || m == nil {
		return engine.Head{}, err
	}
	for _, it := range m.items(want) {
		if err := cmp.Or(ctx.Err(), fn(it)); errors.Is(err, engine.Stop) {
			break
		} else if err != nil {
			return engine.Head{}, err
		}
	}
	head := m.head
	head.Bytes = bytes.Clone(head.Bytes) // the caller owns the result
	return head, nil
}

func (m *stored) items(want engine.LoadRange) []engine.Item {
	var snapshots, events []engine.Item
	for _, s := range m.snapshots {
		if want.Snapshot != engine.NoSnapshot && s.Seq <= want.SnapshotTo {
			snapshots = append(snapshots, engine.Item{Part: engine.PartSnapshot, Seq: s.Seq, Last: s.Seq, Bytes: s.Bytes})
		}
	}
	if n := len(snapshots); n > 0 && want.Snapshot == engine.NewestSnapshot {
		snapshots = snapshots[n-1:]
		want.After = max(want.After, snapshots[0].Seq)
	}
	for _, ev := range m.events {
		if want.Events && ev.Seq > want.After && ev.Seq <= want.To {
			events = append(events, engine.Item{Part: engine.PartEvent, Seq: ev.Seq, Last: ev.Seq, Pos: ev.Pos, Bytes: ev.Bytes})
		}
	}
	if want.Newest {
		slices.Reverse(snapshots)
		slices.Reverse(events)
	}
	items := append(snapshots, events...)
	if want.Limit > 0 && want.Limit < len(items) {
		items = items[:want.Limit]
	}
	return items
}

// Scan collects the keys under the lock and calls fn without it.
func (e *logEngine) Scan(ctx context.Context, prefix, after string, limit int, fn func(machine string, h engine.Head) error) error {
	e.mu.RLock()
	machines, err := maps.Clone(e.machines), e.usable(ctx)
	e.mu.RUnlock()
	for _, key := range slices.Sorted(maps.Keys(machines)) {
		if err != nil {
			break
		}
		if strings.HasPrefix(key, prefix) && key > after {
			err = cmp.Or(ctx.Err(), fn(key, machines[key].head))
			if limit--; limit == 0 {
				break
			}
		}
	}
	if errors.Is(err, engine.Stop) {
		return nil
	}
	return err
}

// Note returns a copy.
func (e *logEngine) Note(ctx context.Context, name string) ([]byte, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return bytes.Clone(e.notes[name]), e.usable(ctx)
}

// SetNote stores the note as an entry of its own.
func (e *logEngine) SetNote(ctx context.Context, name string, value []byte) error {
	_, err := e.setNote(ctx, name, value, func([]byte) bool { return true })
	return err
}

// SwapNote is like SetNote, but stores the value only if the current value is old.
func (e *logEngine) SwapNote(ctx context.Context, name string, old, value []byte) (swapped bool, err error) {
	return e.setNote(ctx, name, value, func(have []byte) bool { return (have == nil) == (old == nil) && bytes.Equal(have, old) })
}

func (e *logEngine) setNote(ctx context.Context, name string, value []byte, when func(have []byte) bool) (bool, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.usable(ctx); err != nil || !when(e.notes[name]) {
		return false, err
	}
	en := entry{Note: name, Value: bytes.Clone(value), Empty: value != nil && len(value) == 0}
	if err := e.append(&en); err != nil {
		return false, fmt.Errorf("%w: %w", engine.ErrInDoubt, err)
	}
	e.apply(&en)
	return true, nil
}

// Counts may be slow here. An engine with many machines keeps the counts with the heads.
func (e *logEngine) Counts(ctx context.Context) ([]engine.Count, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	counts := map[engine.Count]int64{}
	for _, m := range e.machines {
		counts[m.count]++
	}
	var all []engine.Count
	for c, n := range counts {
		c.Machines = n
		all = append(all, c)
	}
	slices.SortFunc(all, engine.Count.Compare)
	return all, e.usable(ctx)
}

// Limits reports that a step can span several machines and have any size.
func (e *logEngine) Limits() engine.Limits { return engine.Limits{AtomicAcross: true} }

// Size returns the length of the file.
func (e *logEngine) Size(ctx context.Context) (engine.Size, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if err := e.usable(ctx); err != nil {
		return engine.Size{}, err
	}
	info, err := e.file.Stat()
	if err != nil {
		return engine.Size{}, err
	}
	return engine.Size{FileBytes: info.Size(), Machines: int64(len(e.machines))}, nil
}

// Close makes every later call return ErrClosed.
func (e *logEngine) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if errors.Is(e.failed, engine.ErrClosed) {
		return nil
	}
	e.failed = engine.ErrClosed
	return e.file.Close()
}

type chess struct{ Moves []string }

type moved struct{ To string }

func (m moved) Apply(g *chess, _ savepoint.Meta) error { g.Moves = append(g.Moves, m.To); return nil }

// This example passes a custom engine to savepoint.Open. The engine appends all steps to a single
// file. TestExample_Conformance runs the conformance suite on it.
func Example() {
	dir, err := os.MkdirTemp("", "engine")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	for _, move := range []string{"e4", "e5"} { // simulate two runs of the application
		e, err := openLog(filepath.Join(dir, "games.log"))
		if err != nil {
			log.Fatal(err)
		}
		db, err := savepoint.Open("games", &savepoint.Options{Engine: e})
		if err != nil {
			log.Fatal(err)
		}
		games, err := savepoint.Register(db, savepoint.Kind[chess]{Name: "chess", Events: savepoint.Events[chess]{"moved": moved{}}})
		if err != nil {
			log.Fatal(err)
		}
		if _, err := games.Append(context.Background(), "one", moved{move}); err != nil {
			log.Fatal(err)
		}
		game, err := games.Load(context.Background(), "one")
		fmt.Println(game.Value.Moves, game.Seq, err)
		if err := db.Close(); err != nil { // and closes the engine
			log.Fatal(err)
		}
	}
	// Output:
	// [e4] 1 <nil>
	// [e4 e5] 2 <nil>
}
