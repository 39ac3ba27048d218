// Package salvage makes a new database from a damaged one.
//
// It is the last resort: a file that savepoint.Open refuses, without a backup that is new enough. File reads every page by itself, so
// that it needs neither the tree of pages nor the pages that lead to it: also a file that was cut off, has garbage in it, or has lost
// its first pages is read. Each stored value has its own checksum and names its machine and its place in the log. What the program
// stored last is often found twice or more: in the journal, and in pages that were freed and not used again yet.
//
// The new file has the same machines, records, positions and snapshots, and the program opens it like any other. The report names each
// machine of which something is lost.
//
// The new file is the same database. Move it to the path of the damaged file before you open it:
// at any other path it counts as a copy, which does not own the archive, mirrors and key store.
// Backups then continue. The continuous backup keeps its last state from before the salvage for 30
// days, and DB.BackupFile keeps the previous backup under another name.
package salvage

import (
	"context"
	"errors"
	"log/slog"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/keystore"
)

// Report describes what was found in a damaged file, and what of it the new file has.
type Report = engine.SalvageReport

// Machine is a machine of which something was lost.
type Machine = engine.SalvagedMachine

// LostRecords is a range of consecutive records of a machine that are lost.
type LostRecords = engine.LostRecords

// Options change how a file is read. A nil *Options and the zero value of each field mean the defaults.
type Options struct {
	Logger *slog.Logger // gets the report; default: nothing is logged
	// Encryption has the keys of an encrypted file. Without them its machines are carried over as they are: copies of lost records are not
	// used then, and neither are the writes that only the journal had. After a crash in the middle of a checkpoint the keys are needed: the error
	// matches savepoint.ErrKey then. Default none.
	Encryption encryption.Keys
	// KeyStore has the keys of the machines whose kind is savepoint.Kind.Erasable. Without them these machines are carried over as they are, too: the
	// report names what is lost, and a recovery with RecoverOptions.Partial makes it a gap. Default none.
	KeyStore keystore.Store
	// Progress is called from time to time, from one goroutine, with how much of the work is done, and how much there is: each byte of the damaged
	// file counts twice, when it is read and when what it holds is written. Default none.
	Progress func(done, total int64)
}

// File reads the damaged file at from, and makes a new one at to with everything that is whole.
//
// The damaged file is not changed. No program may have it open for writing: then the error matches savepoint.ErrLocked. There must be
// no file at to. The new file is written under a temporary name in the same directory, opened once as a check, made durable, and then
// gets its name; after an error, and when ctx ends, there is no file at to. The directory needs space for three times the size of the damaged
// file.
//
// A machine that had been purged stays away, and so do records that were removed from its log, as far as the newest transaction is
// found (Report.Tree). Without it a machine may be back that was purged shortly before. Nothing is invented: a record is taken only if its
// bytes are those that were written.
//
// Where records in the middle of a log are lost, and a snapshot after them is there, the machine is at its newest state, and
// the lost records are a gap in its history, as after a recovery with RecoverOptions.Partial. Otherwise Machine.Newest is false, and
// Store.Recover with Partial, or DB.RecoverAll with Partial for all of them, brings the machine back to the last state before the loss.
//
// The memory is bounded by about 300 MB for a file of any size, and 150 bytes for each stored value of its largest machine. The report is
// never nil.
func File(ctx context.Context, from, to string, o *Options) (*Report, error) {
	if from == "" || to == "" {
		return &Report{}, errors.New("savepoint: salvage: a path is empty: name the damaged file, and the new one")
	}
	if o == nil {
		o = &Options{}
	}
	r, err := bolt.Salvage(ctx, from, to, bolt.SalvageOptions{Keys: o.Encryption, KeyStore: o.KeyStore, Logger: o.Logger, Progress: o.Progress})
	if err != nil {
		return r, err
	}
	return r, nil
}
