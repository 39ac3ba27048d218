// Package salvage builds a new database from a corrupt one.
//
// It is the last resort for a file that savepoint.Open rejects, when there is no sufficiently
// recent backup. [File] reads each page of the corrupt file on its own, without following bbolt's
// tree of pages. It can therefore read a file that is truncated, contains garbage, or has lost its
// first pages. Each stored value has its own checksum, and identifies its machine and its place in
// the log. Recently written data is often found more than once: in the journal, and in freed pages
// that have not been reused yet. A salvage therefore recovers more from the server's own file than
// from a backup of it.
//
// The new file contains the same machines, records, positions and snapshots, and you open it like
// any other. The report lists every machine that has lost data.
//
// The new file keeps the ID of the corrupt database, so that it can take that database's place.
// Move the new file to the path of the corrupt file before you open it. At any other path,
// savepoint treats it as a copy, which does not own the original's data in the archive, mirrors and
// key store. Purge, for example, would then not delete that data.
//
// Backups continue with the new file. Backups from before the salvage may contain data that the new
// file has lost, so they are protected:
//
//   - The continuous backup keeps the last state that it stored before the salvage. That state
//     stays for at least 30 days, counted from the last change before the salvage.
//   - If DB.BackupFile would overwrite a backup from before the salvage, it keeps that backup under
//     another name.
//
// # Positions
//
// The continuous backup and the readers of DB.Feed rely on positions, the numbers that order the
// records of all machines. Three kinds of loss affect them:
//
//   - If the latest records were lost and their positions are reused, the backup has two timelines,
//     and projections and other readers of the feed get a savepoint.HistoryError.
//   - If the latest transaction was not found (see Report.Tree), positions jump by 2^40, so that
//     none is used twice. The jump does not stand for any records. A time between the last
//     backed-up write and the next start can then be restored only if the last run had the backup
//     on, and the backup and the new file end with the same record; writes that both lack cannot be
//     detected. Otherwise use "savepoint restore -nearest".
//   - If the database's ID was destroyed, [File] logs a warning. The new file is then a different
//     database, and needs a new backup location.
package salvage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
)

// Options configure a salvage. A nil *Options, or the zero value of a field, selects the defaults.
type Options struct {
	Logger *slog.Logger // receives the report; by default nothing is logged
	// Encryption supplies the keys of an encrypted file. Without the keys, File copies each
	// machine's encrypted data unchanged. It then cannot replace a lost record with a duplicate
	// from elsewhere in the file, or recover writes that exist only in the journal. If the database
	// crashed during a checkpoint, the keys are required, and File fails without them with an error
	// that matches savepoint.ErrKey. Default none.
	Encryption encryption.Keys
	// KeyStore supplies the per-machine encryption keys of kinds that set savepoint.Kind.Erasable.
	// Without these keys, File copies the encrypted data of such machines unchanged. If one of
	// these machines has lost records, the report still lists them, but File does not repair the
	// machine's log. Call Store.Recover with RecoverOptions.Partial on the new database to mark the
	// lost records as a gap in the log. Default none.
	KeyStore keystore.Store
	// Progress is called periodically, from a single goroutine, with the amount of work done and
	// the total. Each byte of the corrupt file counts twice: once when it is read, and once when
	// its contents are written. Default none.
	Progress func(done, total int64)
}

// File reads a corrupt file, and writes everything that is intact to a new file. The arguments from
// and to are the paths of the corrupt file and the new file.
//
// The corrupt file is not modified. If a process has it open for writing, the error matches
// savepoint.ErrLocked. The new file must not exist yet. It appears only once it is complete,
// checked and durable. If File fails or ctx is done, the new file is not created. The directory
// needs free space for three times the size of the corrupt file.
//
// File sets Report.Tree if it finds bbolt's tree of pages for the latest transaction. That tree
// shows which values are current, so purged machines and records that were removed from a log do
// not reappear. Without the tree, a recently purged machine may reappear. In either case, a record
// is kept only if its bytes are exactly those that were written.
//
// A machine may have lost records in the middle of its log. If a later snapshot survives, the
// machine keeps its latest state, and the lost records become a gap in its history. If none
// survives, the latest state cannot be rebuilt, and the machine's entry in the report has Newest
// set to false. Call Store.Recover with RecoverOptions.Partial to roll such a machine back to its
// last state before the loss, or DB.RecoverAll with Partial to roll back all such machines.
//
// File uses at most about 300 MB of memory, plus 150 bytes for each stored value of the largest
// machine. The report is never nil.
func File(ctx context.Context, from, to string, o *Options) (*Report, error) {
	if from == "" || to == "" {
		return &Report{}, errors.New("savepoint: salvage: a path is empty: specify both the corrupt file and the new file")
	}
	if o == nil {
		o = &Options{}
	}
	began := time.Now()
	s := &salvage{from: from, to: to, keyring: format.NewKeyring(o.Encryption), progress: o.Progress}
	s.logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.KeyStore != nil {
		find := shredding.Finder(o.KeyStore)
		s.secret = func(machine string, id record.SecretID) (*record.Secret, error) { return find(ctx, machine, id) }
	}
	err := layout.UseCurrentKey(s.keyring)
	if err == nil {
		err = s.run(ctx)
	}
	s.report.Took = time.Since(began)
	if err != nil {
		return &s.report, fmt.Errorf("salvage %s: %w", from, diskspace.WithErrDiskFull(err))
	}
	s.logger.Info("salvaged the readable data into a new file; the report counts the records that are known to be lost", "file", from, "to", to, "report", s.report)
	return &s.report, nil
}
