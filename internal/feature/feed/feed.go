package feed

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/notify"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// longestFeedName is the maximum length of a feed reader's name, in bytes.
const longestFeedName = 255

func checkFeedName(name string) error {
	if name == "" || len(name) > longestFeedName {
		return fmt.Errorf("%w: the name under which a feed position is saved has %d bytes, but must have 1 to %d", savepoint.ErrBadID, len(name), longestFeedName)
	}
	return nil
}

// SavePosWith implements SaveFeedPos. It calls store to write the note.
func SavePosWith(ctx context.Context, db *core.DB, name string, pos uint64, store func(ctx context.Context, position []byte) error) error {
	err := checkFeedName(name)
	if err == nil {
		err = db.Writable()
	}
	if err == nil {
		err = checkPosition(ctx, db, pos, nil)
	}
	if err == nil {
		err = store(ctx, appendPosition(db, []byte{feedNoteShape}, pos))
	}
	if err != nil {
		return savepoint.Outwardf("save the position of feed %.60q: %w", name, err)
	}
	db.Projections.ReportPosition(name, pos)
	return nil
}

func StoredPos(ctx context.Context, db *core.DB, name string) (uint64, error) {
	err := checkFeedName(name)
	var b []byte
	if err == nil {
		b, err = projection.PositionNote.Of(name).Read(ctx, db.Notes)
	}
	switch {
	case err != nil:
		return 0, savepoint.Outwardf("position of feed %.60q: %w", name, err)
	case b == nil:
		return 0, nil
	case len(b) == 8 && b[0] == 0:
		return binary.BigEndian.Uint64(b), nil
	}
	pos, rest := uint64(0), []byte(nil)
	err = errPosition
	if len(b) > 0 && b[0] == feedNoteShape {
		pos, rest, err = cutPosition(ctx, db, b[1:])
	}
	switch {
	case errors.Is(err, errPosition) || len(rest) > 0:
		return 0, fmt.Errorf("%w: position of feed %.60q: %w", savepoint.ErrCorrupt, name, errPosition)
	case err != nil:
		return 0, savepoint.Outwardf("position of feed %.60q: %w", name, err)
	}
	return pos, nil
}

// Follow implements DB.Feed.
func Follow(ctx context.Context, db *core.DB, from uint64, yield func(savepoint.AnyRecord, error) bool) {
	if err := feed(ctx, db, from, yield); !errors.Is(err, engine.Stop) {
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("feed from position %d: %w", from, err))
	}
}

// feed yields records until an error occurs. It returns engine.Stop if the caller leaves its loop.
func feed(ctx context.Context, db *core.DB, at uint64, yield func(savepoint.AnyRecord, error) bool) error {
	r, err := NewReader(db)
	if err == nil {
		err = checkPosition(ctx, db, at, nil)
	}
	var warnedUpTo uint64 // ErrCompacted has been returned for the positions up to here
	yieldPage := func(page *recordPage, upTo uint64) error {
		for i := range page.records {
			rec := &page.records[i]
			if errors.Is(rec.Err, engine.ErrTrimmed) {
				if rec.Pos <= warnedUpTo {
					continue
				}
				history, err := r.Engine.History(ctx)
				if err != nil {
					return err
				}
				warnedUpTo = history.Last
			}
			out, env, err := parseFeedRecord(db, rec)
			if err == nil {
				out, err = db.DecodeRecord(out.Kind, out.ID, rec.Seq, rec.Pos, &env)
			}
			if !yield(out, err) {
				return engine.Stop
			}
			at = rec.Pos
		}
		at = upTo
		return nil
	}
	for err == nil {
		err = db.HideEngineTimeout(ctx, func() error { return r.next(ctx, at, recordPageLen, yieldPage) })
	}
	return err
}

// Reader reads the feed page by page.
type Reader struct {
	db     *core.DB
	Engine engine.Feeder
	waited bool
	page   recordPage
}

func NewReader(db *core.DB) (*Reader, error) {
	f, ok := contract.As[engine.Feeder](db.Engine)
	if !ok {
		return nil, fmt.Errorf("%w: the engine does not order records across machines", savepoint.ErrUnsupported)
	}
	return &Reader{db: db, Engine: f}, nil
}

// next reads at most limit records whose positions are greater than the argument after. It calls
// use with those records and with the position at which the next read should continue. If there
// were no records, next then waits for a commit.
func (r *Reader) next(ctx context.Context, after uint64, limit int, use func(page *recordPage, upTo uint64) error) error {
	db := r.db
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	sub := db.Notifier.Subscribe("") // before the read, so that no later commit is missed
	defer db.Notifier.Unsubscribe("", sub)
	stopped := db.Stopped() // before the read, which then sees all durable records
	r.page.reset(limit)
	upTo, err := r.Engine.Feed(ctx, after, limit, r.page.add)
	empty := len(r.page.records) == 0
	if empty && err != nil {
		return err
	}
	if err := cmp.Or(use(&r.page, upTo), err); err != nil || !empty {
		return err
	}
	db.Metrics.NoRecord(after, upTo)
	return waitForCommit(ctx, db, sub, stopped, &r.waited)
}

// recordPage holds the records from one read of the feed, copied out of the engine's memory.
type recordPage struct {
	records []engine.Record
	bytes   int
	limit   int // on the number of records
}

// The default limits of a recordPage, in records and in bytes. If a page has a higher limit on
// records, its limit on bytes is higher in proportion.
var (
	recordPageLen   = threshold.New("savepoint.recordPageLen", 256, 1)
	recordPageBytes = threshold.New("savepoint.recordPageBytes", 1<<20, 64)
)

// add copies a record into the page. It is a callback of the engine and returns
// engine.Stop when the page is full.
func (p *recordPage) add(r engine.Record) error {
	r.Bytes = append([]byte(nil), r.Bytes...)
	p.records = append(p.records, r)
	p.bytes += len(r.Bytes)
	return core.StopUnless(!p.full())
}

func (p *recordPage) full() bool {
	return len(p.records) >= p.limit || p.bytes >= recordPageBytes*max(1, p.limit/recordPageLen)
}

func (p *recordPage) reset(limit int) {
	clear(p.records)
	p.records = p.records[:0]
	p.bytes = 0
	p.limit = limit
}

// parseFeedRecord parses the envelope of a record from the engine's feed. It also returns an
// AnyRecord with only Kind, ID, Seq and Pos set, which identifies the record even after an error.
func parseFeedRecord(db *core.DB, rec *engine.Record) (out savepoint.AnyRecord, env record.Envelope, err error) {
	name, id, ok := db.Kinds.MachineOf(rec.Machine)
	out.Meta = savepoint.Meta{Kind: name, ID: id, Seq: rec.Seq, Pos: rec.Pos}
	k := core.KindNamed(name)
	switch {
	case errors.Is(rec.Err, engine.ErrTrimmed):
		err = fmt.Errorf("%w: record %d of %s %q, at position %d, has been removed, and others may have been too: rebuild projections from the machines' states instead of their records", savepoint.ErrCompacted, rec.Seq, name, id, rec.Pos)
	case rec.Err != nil:
		err = core.WrapEngineError(k, id, rec.Err)
	case !ok:
		err = &savepoint.CorruptError{Kind: name, ID: id, Part: "head", Seq: rec.Seq, Why: fmt.Errorf("%.60q is not a valid machine key", rec.Machine)}
	default:
		if err = env.Parse(rec.Bytes, nil); err != nil {
			err = core.Corrupt(k, id, "event", rec.Seq, err)
		}
	}
	return out, env, err
}

// feedNoteShape is the first byte of the note in which SaveFeedPos stores a position. It tells the
// current layout from the layout in files of format 1, where the note is just the 8-byte position.
// The first byte of such a position is 0 in any real file.
const feedNoteShape = 2

// positionEras is the maximum number of eras (see [engine.Era]) that are encoded with a position.
// Only a sample of the eras up to the position is encoded: the latest, the 2nd, 4th, 8th and so on
// up to the 512th latest, and the oldest. The sample lets commonPosition find a shared position
// even after a very old backup has been restored.
const positionEras = 11

// appendPosition appends to b a position and a sample of the eras (see [engine.Era]) up to it,
// latest first. The layout is:
//   - the position, as a uvarint;
//   - the number of eras, as a uvarint;
//   - for each era, its ID in 8 bytes, and then a boundary as a uvarint.
//
// The boundary is the last position of the next older era in the sample. The oldest era has no such
// neighbor, so its boundary is the last position assigned before it began.
func appendPosition(db *core.DB, b []byte, pos uint64) []byte {
	var eras []engine.Era
	list := func(era engine.Era, end uint64) {
		if n := len(eras); n > 0 {
			eras[n-1].After = end
		}
		eras = append(eras, era)
	}
	var oldest engine.Era
	end := pos // the last position of the next era that assigned any
	oldestEnd := pos
	gave := 0
	for _, era := range slices.Backward(erasUpTo(db, pos)) {
		if era.After >= end {
			continue
		}
		gave++
		if gave&(gave-1) == 0 {
			list(era, end)
		}
		oldest = era
		oldestEnd = end
		end = era.After
	}
	if gave&(gave-1) != 0 {
		list(oldest, oldestEnd)
	}
	b = binary.AppendUvarint(b, pos)
	b = binary.AppendUvarint(b, uint64(len(eras)))
	for _, era := range eras {
		b = binary.BigEndian.AppendUint64(b, era.ID)
		b = binary.AppendUvarint(b, era.After)
	}
	return b
}

// erasUpTo returns a list of eras that includes the one in which pos was assigned.
func erasUpTo(db *core.DB, pos uint64) []engine.Era {
	w, ok := contract.As[engine.Witness](db.Engine)
	if !ok {
		return db.Eras
	}
	if f, ok := contract.As[engine.Feeder](db.Engine); ok && db.Owner == nil && pos > w.Witnessed().Last {
		ctx, cancel := context.WithTimeout(db.Background, 5*time.Second)
		defer cancel()
		_, _ = f.History(ctx) // At worst, outdated eras cause a HistoryError later.
	}
	return w.Witnessed().Eras
}

var errPosition = errors.New("invalid position")

// isBadPosition reports whether an error from cutPosition is about the position, as opposed to a
// failure to read from the engine.
func isBadPosition(err error) bool {
	_, diverged := errors.AsType[*savepoint.HistoryError](err)
	return diverged || errors.Is(err, errPosition)
}

// cutPosition reads the output of appendPosition from the front of b. The error is a *HistoryError
// if the position belongs to another timeline.
func cutPosition(ctx context.Context, db *core.DB, b []byte) (pos uint64, rest []byte, err error) {
	pos, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, errPosition
	}
	b = b[n:]
	count, n := binary.Uvarint(b)
	if n <= 0 || count > positionEras {
		return 0, nil, errPosition
	}
	b = b[n:]
	eras := make([]engine.Era, count)
	for i := range eras {
		if len(b) < 8 {
			return 0, nil, errPosition
		}
		after, n := binary.Uvarint(b[8:])
		if n <= 0 {
			return 0, nil, errPosition
		}
		eras[i] = engine.Era{ID: binary.BigEndian.Uint64(b), After: after}
		b = b[8+n:]
	}
	return pos, b, checkPosition(ctx, db, pos, eras)
}

// checkPosition returns a *HistoryError if pos, which was assigned in eras[0], does not belong to
// this file's timeline. eras is sorted latest first. Without eras, it can only check that the file
// has reached pos.
func checkPosition(ctx context.Context, db *core.DB, pos uint64, eras []engine.Era) error {
	f, ok := contract.As[engine.Feeder](db.Engine)
	if !ok || pos == 0 {
		return nil
	}
	have, err := f.History(ctx)
	if err != nil {
		return err
	}
	if common := commonPosition(have, pos, eras); common < pos {
		return &savepoint.HistoryError{At: pos, Common: common}
	}
	return nil
}

// commonPosition compares the file's own timeline (have) with the timeline in which pos was
// assigned (eras, the list that appendPosition encodes). It returns the last position, at most pos,
// up to which the two are known to have the same records, or 0 if none is known.
func commonPosition(have engine.History, pos uint64, eras []engine.Era) uint64 {
	if len(eras) == 0 && pos <= have.Last {
		return pos
	}
	upTo := pos
	for _, era := range eras {
		i := slices.IndexFunc(have.Eras, func(e engine.Era) bool { return e.ID == era.ID })
		if i < 0 {
			upTo = era.After
			continue
		}
		end := have.Last
		if i+1 < len(have.Eras) {
			end = have.Eras[i+1].After
		}
		return min(upTo, end)
	}
	return 0
}

// FollowMachine implements Store.Watch.
func FollowMachine(ctx context.Context, db *core.DB, k *core.Kind, id string, after uint64, yield func(savepoint.AnyRecord, error) bool) {
	if err := watch(ctx, db, k, id, after, yield); !errors.Is(err, engine.Stop) {
		err = core.WrapEngineError(k, id, err)
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("watch %s %.60q from %d: %w", k.Name, id, after, err))
	}
}

func watch(ctx context.Context, db *core.DB, k *core.Kind, id string, after uint64, yield func(savepoint.AnyRecord, error) bool) error {
	if err := core.CheckID(id); err != nil {
		return err
	}
	if !savepoint.KeepsEvents(k.Strategy) {
		return fmt.Errorf("%w: a kind with strategy %s keeps no records", savepoint.ErrUnsupported, k.Strategy)
	}
	w := watcher{db: db, kind: k, machine: core.NewMachine(k, id), after: after}
	for {
		if err := db.HideEngineTimeout(ctx, func() error { return w.next(ctx, yield) }); err != nil {
			return err
		}
	}
}

// watcher is the state of one Watch.
type watcher struct {
	db       *core.DB
	kind     *core.Kind
	machine  *core.Machine
	number   uint64         // the engine's number of the machine; 0 until it exists
	after    uint64         // the next read starts after this seq
	previous *core.LogEntry // the record returned last; nil after a gap
	waited   bool
}

// next yields the records that are stored, or waits if there are none.
func (w *watcher) next(ctx context.Context, yield func(savepoint.AnyRecord, error) bool) error {
	db := w.db
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	sub := db.Notifier.Subscribe(w.machine.Key)
	defer db.Notifier.Unsubscribe(w.machine.Key, sub)
	stopped := db.Stopped() // Load this before the read, which then returns everything that is durable.
	seen, err := w.read(ctx, yield)
	if err == nil && !seen {
		err = waitForCommit(ctx, db, sub, stopped, &w.waited)
	}
	return err
}

// read yields the records that are stored, and reports whether there were any.
func (w *watcher) read(ctx context.Context, yield func(savepoint.AnyRecord, error) bool) (seen bool, err error) {
	log := w.db.PagesOf(w.kind, w.machine.ID, core.EventRange{After: w.after})
	log.Previous = w.previous
	log.Check = func(err error) error {
		otherMachine := w.number != 0 && log.Version.Number != w.number
		headKnown := err == nil || errors.Is(err, savepoint.ErrNotFound)
		switch {
		case otherMachine && headKnown:
			return core.ErrPurged
		case log.Version.Number != 0 && w.after < log.KnownBase():
			return history.Compacted(ctx, log.StoredLog, log.ParsedHead.Base)
		}
		return nil
	}
	err = log.Records(ctx, (*core.LogPages).Entry, func(rec savepoint.AnyRecord, err error) bool {
		seen = true
		// Remember the place, in case the next page fails.
		w.number = log.Version.Number
		w.after = max(w.after, rec.Seq)
		w.previous = log.Previous
		return yield(rec, err)
	})
	if w.number == 0 && log.Version.Number == 0 && errors.Is(err, savepoint.ErrNotFound) {
		return false, nil
	}
	if err == nil {
		w.number = log.Version.Number
		w.after = max(w.after, log.Top)
		w.previous = log.Previous
	}
	return seen, err
}

// waitForCommit waits until the subscription is signaled. It returns an error if no further signal
// is possible. stopped is the error that made the database stop accepting writes, or nil.
// waitForCommit sets *waited, so that the check for a call from inside a callback runs only on a
// reader's first wait.
func waitForCommit(ctx context.Context, db *core.DB, sub *notify.Subscription, stopped error, waited *bool) error {
	if stopped != nil {
		return fmt.Errorf("%w: %w", savepoint.ErrStopped, stopped)
	}
	if !*waited { // Inside a callback, waiting would hold a machine's lock until the next write.
		if err := db.Callbacks.Check(); err != nil {
			return err
		}
		*waited = true
	}
	select {
	case <-sub.Signal:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-db.Background.Done():
		return savepoint.ErrClosed
	}
}
