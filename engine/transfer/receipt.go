package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A receipt is the note that a copy leaves in its target. From it, the next copy learns where the
// target's contents came from, and whether anything else has written to them.
//
// A note cannot be stored atomically with a commit. So the receipt is stored before each change,
// and describes the target however much of that change is then stored.
type receipt struct {
	Era, Last uint64 // the source's last position, and the ID of the era that assigned it
	Covered   uint64 // all machines up to this position were copied; 0 until the copy has ended

	Sum     uint64   // the sum of the hashes of the entries that are not being changed
	Pending []uint64 // every hash that the other entries can have
}

var receiptNote = notes.Declare[receipt](notes.Spec{Name: record.NoteTransfer, What: "the receipt of a copy", IfCorrupt: notes.Ignore})

// notesOf returns the names of the notes that are copied and compared: all except the receipt.
func notesOf(ctx context.Context, e Source) ([]string, error) {
	names, err := e.Notes(ctx)
	return slices.DeleteFunc(names, func(name string) bool { return name == record.NoteTransfer }), err
}

// eraOf returns the ID of the era that assigned a position, or 0 if h does not include it.
func eraOf(h engine.History, pos uint64) uint64 {
	for _, era := range slices.Backward(h.Eras) {
		if era.After < pos && pos <= h.Last {
			return era.ID
		}
	}
	return 0
}

// An entry is a part of the target that an application writes: a machine, or the note with a feed
// reader's position. Other notes are not entries, because merely opening the target changes them.
type entry struct{ machine, note string }

// A version is an entry with the hash of its contents, which is 0 if the entry does not exist.
type version struct {
	entry
	hash uint64
}

func machineVersion(machine string, seq uint64, token [16]byte) version {
	return entry{machine: machine}.with(binary.BigEndian.AppendUint64(token[:], seq))
}

// versionAfter returns the version that a write gives its machine.
func versionAfter(w *engine.Write) version {
	if w.Purge {
		return entry{machine: w.Machine}.with(nil)
	}
	return machineVersion(w.Machine, w.Seq, w.Token)
}

func (e entry) with(contents []byte) version {
	if contents == nil {
		return version{entry: e}
	}
	d := digest{sha256.New()}
	d.bytes([]byte(e.machine))
	d.bytes([]byte(e.note))
	d.bytes(contents)
	return version{e, binary.BigEndian.Uint64(d.Sum(nil))}
}

// An inventory holds the hash of each entry in the target.
type inventory struct {
	hashes map[entry]uint64
	sum    uint64
}

func (in *inventory) set(v version) {
	in.sum += v.hash - in.hashes[v.entry]
	in.hashes[v.entry] = v.hash
}

// matches reports whether the target is as the copy that stored r has left it.
func (in *inventory) matches(r receipt) bool {
	pending, sum := slices.Sorted(slices.Values(r.Pending)), in.sum
	for _, hash := range in.hashes {
		if _, found := slices.BinarySearch(pending, hash); found {
			sum -= hash
		}
	}
	return sum == r.Sum
}

// announce stores a receipt that allows for the changes which the caller is about to make. It
// stores none while the target has data of its own, which a later Copy would then destroy.
func (c *copying) announce(ctx context.Context, changes ...version) error {
	r := receipt{Era: eraOf(c.timeline, c.timeline.Last), Last: c.timeline.Last, Covered: c.covered}
	for _, v := range changes {
		r.Pending = append(r.Pending, c.stored.hashes[v.entry], v.hash)
		c.stored.set(v.with(nil))
	}
	r.Pending = slices.DeleteFunc(r.Pending, func(hash uint64) bool { return hash == 0 })
	r.Sum = c.stored.sum
	for _, v := range changes {
		c.stored.set(v)
	}
	if c.foreign {
		return nil
	}
	if err := receiptNote.Write(ctx, notes.Store{Engine: c.to}, r); err != nil {
		return fmt.Errorf("target: %w", err)
	}
	return nil
}
