package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
)

// external is the result of checking the data that a database needs but keeps outside its file: the
// keys of its erasable machines, and its archived records.
type external struct {
	Missing   []lack
	Unchecked []string // what could not be checked, and why
}

// A lack describes a key, or a range of archived records, that a machine needs but that is missing
// or could not be checked.
type lack struct {
	Kind, ID string
	Part     string // partKey or partArchive
	Why      string

	number    uint64 // the engine's number of the machine, which a purge does not reuse
	unchecked bool   // the part could not be checked, and may exist; Why gives the reason
}

const (
	partKey     = "key"
	partArchive = "archive"

	noKeyStore = "erasable, and not checked because no key store was given (-key-store or KEY_STORE_URL)"
	noArchive  = "archived, and not checked because this command knows of no archive (give it the server's BACKUP_URL, or the directory <file.db>.archive)"
	notMarked  = "compacted by a release that did not record whether it archived the records, and no archive has them"

	lookups   = 32   // concurrent requests to the archive and the key store
	headsPage = 4096 // machines that are looked up between two reads of the heads
	maxListed = 20   // machines listed in human-readable output
)

func (l lack) name() string { return l.Kind + "/" + l.ID }

// An externalCheck looks for the keys and the archived records of machines.
type externalCheck struct {
	keys    keystore.Store  // nil if none was given
	archive archive.Archive // nil if there is none
	sealed  *sealing.Keys
	done    term.Progress
}

func newExternalCheck(o *savepoint.Options, a archive.Archive) (*externalCheck, error) {
	sealed, err := sealing.New(o.Encryption)
	return &externalCheck{keys: o.KeyStore, archive: a, sealed: sealed, done: term.Progress{Noun: "machine"}}, err
}

// all checks every machine of a database. After an error it returns what it has found so far.
func (e *externalCheck) all(ctx context.Context, c *call, eng engine.Engine) (found []lack, err error) {
	defer e.done.Show(c.stderr)()
	for after, n := "", headsPage; n == headsPage && err == nil; {
		var machines []string
		n = 0
		err = eng.Scan(ctx, "", after, headsPage, func(machine string, head engine.Head) error {
			after, n = machine, n+1
			if h := new(record.Head); head.Err != nil || h.Parse(head.Bytes, machine) != nil || h.Base > 0 {
				machines = append(machines, machine)
			}
			return nil
		})
		if err == nil {
			err = parallel.Do(ctx, lookups, len(machines), func(i int) (*lack, error) { return e.machine(ctx, eng, machines[i]) },
				func(_ int, l *lack, err error) error {
					if l != nil {
						found = append(found, *l)
					}
					return err
				})
		}
		e.done.Done.Add(int64(n))
	}
	return found, err
}

// confirm checks the findings again against later, a more recent state of the database, and returns
// those that still apply. This avoids false alarms: a purge or a redaction deletes keys and archive
// segments, which an earlier state of the database still refers to.
func (e *externalCheck) confirm(ctx context.Context, later engine.Engine, found []lack) (confirmed []lack, err error) {
	err = parallel.Do(ctx, lookups, len(found), func(i int) (bool, error) {
		l := found[i]
		if l.unchecked {
			return true, nil
		}
		machine := record.MachineKey(l.Kind, l.ID)
		if head, err := (machinelog.Log{Source: later, Key: machine}).Head(ctx); err == nil && head.Number != l.number {
			return false, nil
		}
		if l.Part == partKey { // A running server may still have the key in memory.
			return true, nil
		}
		again, err := e.machine(ctx, later, machine)
		return again != nil, err
	}, func(i int, still bool, err error) error {
		if still {
			confirmed = append(confirmed, found[i])
		}
		return err
	})
	return confirmed, err
}

// machine returns what a machine lacks, or nil. It ignores corruption in the file, which other
// checks report. An error means that the key store or the archive could not be read.
func (e *externalCheck) machine(ctx context.Context, eng engine.Engine, machine string) (*lack, error) {
	log := machinelog.Log{Source: eng, Key: machine}
	head, err := log.Head(ctx)
	l := &lack{Part: partKey, number: head.Number}
	l.Kind, l.ID, _ = record.SplitMachineKey(machine)
	if errors.Is(err, keystore.ErrNoKey) { // A running server has looked for it.
		l.Why = err.Error()
		return l, nil
	}
	if err != nil || head.Number == 0 {
		return nil, unlessCorrupt(err)
	}
	keys := shredding.New(eng, e.keys, true)
	if id, erasable := record.SecretOfHead(head.Bytes); erasable {
		if e.keys == nil {
			l.Why, l.unchecked = noKeyStore, true
			return l, nil
		}
		log.Source = keys
		if head, err = log.Head(ctx); errors.Is(err, keystore.ErrNoKey) {
			if secret, err := shredding.Finder(e.keys)(ctx, machine, id); err != nil {
				return nil, markOutage(err)
			} else if secret == nil {
				l.Why = "its key is missing from the key store, or corrupt, so it cannot be read"
				return l, nil
			}
			head, err = log.Head(ctx) // The key store has recovered.
		}
	}
	var h record.Head
	if err != nil || h.Parse(head.Bytes, machine) != nil || h.Base == 0 {
		return nil, unlessCorrupt(err)
	}
	base, err := log.Snapshot(ctx, h.Base)
	if err != nil || base == nil {
		return nil, unlessCorrupt(err)
	}
	l.Part = partArchive
	return e.segments(ctx, keys, l, base)
}

func unlessCorrupt(err error) error {
	if errors.Is(err, engine.ErrDamaged) {
		return nil
	}
	return err
}

// segments reads a machine's archived segments, starting at the base of its log and going backward.
// If a segment is missing, unreadable or cannot be checked, it sets l.Why and returns l. Otherwise
// it returns nil.
func (e *externalCheck) segments(ctx context.Context, keys *shredding.Engine, l *lack, base *record.Snapshot) (*lack, error) {
	machine := record.MachineKey(l.Kind, l.ID)
	for base.MayFollowArchived() {
		to := base.Seq
		var s *archive.Segment
		err := archive.ErrNotFound
		if e.archive != nil {
			s, err = e.archive.Get(ctx, l.Kind, l.ID, to, fmt.Sprintf("%x", base.Digest))
		}
		switch {
		case errors.Is(err, archive.ErrNotFound) && base.Removed == record.Unmarked:
			l.Why, l.unchecked = notMarked, true
			return l, nil
		case e.archive == nil:
			l.Why, l.unchecked = noArchive, true
			return l, nil
		case errors.Is(err, archive.ErrNotFound):
			l.Why = fmt.Sprintf("its records up to %d are missing from the archive", to)
			return l, nil
		case err != nil && !errors.Is(err, engine.ErrCorrupt):
			return nil, fmt.Errorf("cannot read the archive: %w", markOutage(err))
		case err == nil:
			err = e.sealed.OpenSegment(s)
		}
		if err == nil && record.Encrypted(s.Base) && e.keys == nil {
			l.Why, l.unchecked = noKeyStore, true
			return l, nil
		}
		if err == nil {
			s.Base, err = keys.OpenSnapshot(ctx, machine, s.Base)
		}
		if err == nil {
			err = base.Parse(s.Base, machine)
		}
		if err == nil && base.Seq >= to {
			err = fmt.Errorf("the archive returned a segment that contains none of the requested records: it starts after record %d", base.Seq)
		}
		if err != nil {
			l.Why = fmt.Sprintf("its archived records up to %d cannot be read: %v", to, err)
			return l, nil
		}
	}
	return nil, nil
}

// add adds findings to the report. Machines that were not checked for the same reason share a line.
func (x *external) add(found []lack) {
	slices.SortFunc(found, func(a, b lack) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID)) })
	names := map[string][]string{}
	for _, l := range found {
		if l.unchecked {
			names[l.Why] = append(names[l.Why], l.name())
		} else {
			x.Missing = append(x.Missing, l)
		}
	}
	for _, why := range []string{noKeyStore, noArchive, notMarked} {
		all := names[why]
		n := len(all)
		if n > maxListed {
			all = append(all[:maxListed], "...")
		}
		if n > 0 {
			x.Unchecked = append(x.Unchecked, fmt.Sprintf("%s %s: %s", term.Count(n, "machine"), why, strings.Join(all, " ")))
		}
	}
}

// skip records that the check did not take place, or did not finish.
func (x *external) skip(why error) {
	x.Unchecked = append(x.Unchecked, "keys and archived records were not checked completely: "+withoutSecrets(why.Error()))
}

// print prints the report to standard error.
func (x *external) print(c *call) {
	for i, l := range x.Missing {
		if i == maxListed {
			c.note("and %d more, which -json lists", len(x.Missing)-i)
			break
		}
		c.note("%s: %s", l.name(), l.Why)
	}
	for _, text := range x.Unchecked {
		c.note("%s", text)
	}
}

// verdict returns an error if something is missing.
func (x *external) verdict() error {
	if len(x.Missing) == 0 {
		return nil
	}
	return problemsf("keys or archived records of %s are missing: unless they were purged since, restore the key store or the archive", term.Count(len(x.Missing), "machine"))
}
