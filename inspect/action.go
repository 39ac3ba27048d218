package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/sys/beside"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/text/sides"
	"github.com/liap-tui/savepoint/report"
)

const (
	mostActionBytes  = 16 << 10
	maxReasonBytes   = 1000
	shownDifferences = 10
	snapshotTag      = "inspect" // protects a snapshot, and so its reason, from pruning
)

// store lists methods of *savepoint.Store[S] whose signatures do not depend on S.
type store interface {
	Snapshot(ctx context.Context, id string, opts ...savepoint.WriteOption) (savepoint.SnapshotInfo, error)
	Fork(ctx context.Context, id string, p savepoint.Point, newID string, opts ...savepoint.WriteOption) (savepoint.Head, error)
	Recover(ctx context.Context, id string, o savepoint.RecoverOptions) (*report.Recover, error)
	Mark(ctx context.Context, id string, seq uint64, problem error, opts ...savepoint.WriteOption) (savepoint.Head, error)
	Rebuild(ctx context.Context, id string, o savepoint.RebuildOptions) (*report.Rebuild, error)
}

// An action is a request to change the database, or to preview that change.
type action struct {
	Action string `json:"action"`
	DryRun bool   `json:"dry_run"`
	Reason string `json:"reason"`
	Kind   string `json:"kind"`
	ID     string `json:"id"`
	At     uint64 `json:"at"`
	NewID  string `json:"new_id"`
	Head   uint64 `json:"head"` // for revert: the latest record that the user has seen
	// TakeBack lets a revert split a transaction.
	TakeBack bool `json:"take_back"`

	h     *handler
	actor string
	store store
	head  savepoint.Head
}

// An outcome describes what an action did, or would do.
type outcome struct {
	Text        string   `json:"text"`
	Warning     string   `json:"warning,omitempty"`     // what the action leaves inconsistent
	Differences []string `json:"differences,omitempty"` // the first differences from the latest state
	Head        uint64   `json:"head,omitempty"`        // the latest record before the action
}

func outcomef(format string, args ...any) outcome { return outcome{Text: fmt.Sprintf(format, args...)} }

var actions = map[string]struct {
	do func(*action, context.Context) (outcome, error)

	machine, at bool // the parameters that the action requires
}{
	"snapshot": {(*action).snapshot, true, false},
	"fork":     {(*action).fork, true, true},
	"revert":   {(*action).revert, true, true},
	"mark":     {(*action).mark, true, true},
	"rebuild":  {(*action).rebuild, true, false},
	"backup":   {(*action).backup, false, false},
}

func (h *handler) action(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	a, err := h.actionOf(w, r)
	if err != nil {
		return err
	}
	what, ok := actions[a.Action]
	switch {
	case !ok:
		return wrongf("unknown action %.30q: use one of %s", a.Action, strings.Join(slices.Sorted(maps.Keys(actions)), ", "))
	case !a.DryRun && strings.TrimSpace(a.Reason) == "":
		return wrongf("the reason is missing: give one, so that the history explains the action")
	case len(a.Reason) > maxReasonBytes:
		return wrongf("the reason is %d bytes long: use at most %d", len(a.Reason), maxReasonBytes)
	case !what.at && a.At != 0:
		return wrongf("%s applies to the latest state: omit the parameter at", a.Action)
	}
	if what.machine {
		if a.head, ok = h.head(ctx, a.Kind, a.ID); !ok {
			return h.missing(ctx, a.Kind, a.ID)
		}
		if a.store, ok = bridge.Of(h.db).Store(a.Kind).(store); !ok {
			return fmt.Errorf("%w: kind %.60q is not registered: use the inspector of an application that registers it", savepoint.ErrUnsupported, a.Kind)
		}
	}
	if what.at && (a.At == 0 || a.At > a.head.Seq) {
		return wrongf("at is %d: use a move from 1 to %d", a.At, a.head.Seq)
	}
	out, err := what.do(a, ctx)
	if err != nil {
		return err
	}
	out.Head = a.head.Seq
	if !a.DryRun {
		h.heads.forget()
	}
	return writeJSON(w, out)
}

// actionOf authorizes an action request and decodes it. Two independent checks block cross-site
// requests. First, browsers report the origin of a request. Second, they send JSON to another site
// only after a CORS preflight, which this handler never approves.
func (h *handler) actionOf(w http.ResponseWriter, r *http.Request) (*action, error) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		return nil, refusef(http.StatusMethodNotAllowed, "use POST for an action")
	}
	if err := checkOrigin(r); err != nil {
		return nil, err
	}
	a, ok := &action{h: h}, false
	if h.actor != nil {
		a.actor, ok = h.actor(r)
	}
	if !ok {
		return nil, refusef(http.StatusForbidden, "you have read-only access: inspect.Options.Actions determines who may run actions")
	}
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
		return nil, refusef(http.StatusUnsupportedMediaType, "send the action with Content-Type: application/json")
	}
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, mostActionBytes))
	d.DisallowUnknownFields() // a misspelled dry_run must not run the action
	if err := d.Decode(a); err != nil {
		return nil, wrongf("cannot decode the action: %w; send a JSON object of at most %d bytes", err, mostActionBytes)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, wrongf("unexpected data after the action: send one action per request")
	}
	a.actor, a.Reason = withoutToken(a.actor), withoutToken(a.Reason)
	return a, nil
}

func (a *action) options() []savepoint.WriteOption {
	return []savepoint.WriteOption{savepoint.By(a.actor), savepoint.Because(a.Reason), savepoint.OriginAdmin}
}

// signed returns the reason for the action, followed by the actor in parentheses. It is for
// snapshots and backups, which have no separate field for the actor.
func (a *action) signed() string {
	if a.actor == "" {
		return a.Reason
	}
	return a.Reason + " (" + a.actor + ")"
}

func (a *action) snapshot(ctx context.Context) (outcome, error) {
	reason := a.signed()
	latest, _ := a.h.head(ctx, a.Kind, a.ID)
	for s := range a.h.db.Snapshots(ctx, a.Kind, a.ID, savepoint.SnapshotRange{}) {
		if s.Seq == latest.Seq && len(s.Tags) > 0 && s.Reason != "" { // the new snapshot replaces it
			reason = s.Reason + "; " + reason
		}
	}
	if a.DryRun {
		_, err := a.h.docAt(ctx, a.Kind, a.ID, savepoint.Latest())
		return outcomef("Stores the latest state, currently the one after move %d, as a snapshot that is never pruned. The game does not change.", a.head.Seq), err
	}
	s, err := a.store.Snapshot(ctx, a.ID, savepoint.Because(reason), savepoint.Tag(snapshotTag))
	return outcomef("The state after move %d is stored as a snapshot.", s.Seq), err
}

// keepsRecords reports whether the machine's kind stores records. If it does not, the reason for an
// action must be stored in a snapshot instead.
func (a *action) keepsRecords(ctx context.Context) bool {
	for _, err := range a.h.db.Events(ctx, a.Kind, a.ID, savepoint.EventRange{Limit: 1}) {
		return !errors.Is(err, savepoint.ErrUnsupported)
	}
	return true
}

// note stores the reason for an action in a snapshot of the machine. It is used when no record
// holds the reason.
func (a *action) note(ctx context.Context, id, done string) error {
	a.ID, a.Reason = id, done+": "+a.Reason
	if _, err := a.snapshot(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("the game was %s, but the reason that you gave for this action could not be stored: %w", done, err)
	}
	return nil
}

func (a *action) fork(ctx context.Context) (outcome, error) {
	if _, err := a.h.docAt(ctx, a.Kind, a.NewID, savepoint.Latest()); errors.Is(err, savepoint.ErrBadID) {
		return outcome{}, wrongf("the new id: %s", plain(err))
	}
	if _, taken := a.h.head(ctx, a.Kind, a.NewID); taken {
		return outcome{}, refusef(http.StatusConflict, "machine %q already exists: choose another id", a.NewID)
	}
	if a.DryRun {
		_, err := a.h.docAt(ctx, a.Kind, a.ID, savepoint.AtSeq(a.At))
		return outcomef("Creates the machine %q, which begins with the state after move %d. This game does not change.", a.NewID, a.At), err
	}
	_, err := a.store.Fork(ctx, a.ID, savepoint.AtSeq(a.At), a.NewID, a.options()...)
	if err == nil && !a.keepsRecords(ctx) {
		err = a.note(ctx, a.NewID, "forked")
	}
	return outcomef("%q begins with the state after move %d.", a.NewID, a.At), err
}

// revert rolls the machine back to the state after move a.At. It uses Store.Recover, so that it
// also ends a quarantine.
func (a *action) revert(ctx context.Context) (outcome, error) {
	if a.DryRun {
		return a.wouldRevert(ctx)
	}
	if a.Head == 0 {
		return outcome{}, wrongf("head is missing: pass the head that the dry run returned, so that no unseen move is rolled back")
	}
	r, err := a.store.Recover(ctx, a.ID, savepoint.RecoverOptions{To: savepoint.AtSeq(a.At), IfSeq: a.Head, TakeBack: a.TakeBack, Reason: a.Reason, Actor: a.actor})
	if c, ok := errors.AsType[*savepoint.ConflictError](err); ok {
		err = refusef(http.StatusConflict, "the game has advanced to move %d, so nothing was changed: review again what would be rolled back", c.Have)
	} else if _, splits := errors.AsType[*savepoint.LossError](err); splits {
		err = refusef(http.StatusConflict, "nothing was changed, because that would change only this side in %s: to go back anyway, choose \"Take back only this side\" (take_back)", sides.Records(r.Joint, r.Others))
	} else if err == nil && !a.keepsRecords(ctx) {
		err = a.note(ctx, a.ID, "taken back")
	}
	out := outcomef("The game is back at the state after move %d, stored as move %d.", a.At, r.Restored)
	out.Warning = warningOf(r)
	return out, err
}

// warningOf returns the warning about the transactions that a recovery splits, or "".
func warningOf(r *report.Recover) string {
	if r.Joint == 0 {
		return ""
	}
	return sides.Warning(r.Joint, r.Others)
}

func (a *action) wouldRevert(ctx context.Context) (outcome, error) {
	texts := display.NewReader(a.h.db)
	then, err := a.h.textAt(ctx, texts, a.Kind, a.ID, savepoint.AtSeq(a.At))
	if err != nil {
		return outcome{}, err
	}
	moves := fmt.Sprintf("moves %d to %d", a.At+1, a.head.Seq)
	switch a.head.Seq - a.At {
	case 0:
		return outcome{}, wrongf("move %d is the latest move: go to an earlier move first", a.At)
	case 1:
		moves = fmt.Sprint("move ", a.head.Seq)
	}
	out := outcomef("Rolls back %s: the game continues from the state after move %d. Nothing is removed from the history.", moves, a.At)
	r, err := a.store.Recover(ctx, a.ID, savepoint.RecoverOptions{To: savepoint.AtSeq(a.At), DryRun: true})
	if err != nil {
		return outcome{}, err
	}
	out.Warning = warningOf(r)
	for _, rule := range r.Violations {
		out.Text += " That state breaks the rule that " + rule + "."
	}
	if now, err := a.h.textAt(ctx, texts, a.Kind, a.ID, savepoint.AtSeq(a.head.Seq)); err == nil { // a quarantined machine has no latest state
		out.Differences = differences(&now, &then, shownDifferences)
	}
	return out, nil
}

func (a *action) mark(ctx context.Context) (outcome, error) {
	if !a.keepsRecords(ctx) {
		return outcome{}, fmt.Errorf("%w: this kind stores no records, so there is no record to mark as an error: take a snapshot with your reason instead", savepoint.ErrUnsupported)
	}
	if a.DryRun {
		_, err := a.h.docAt(ctx, a.Kind, a.ID, savepoint.Latest())
		return outcomef("Adds a record that marks move %d as the cause of an error, with your reason as the message. The state does not change.", a.At), err
	}
	_, err := a.store.Mark(ctx, a.ID, a.At, errors.New(a.Reason), a.options()...)
	return outcomef("Move %d is marked.", a.At), err
}

func (a *action) rebuild(ctx context.Context) (out outcome, err error) {
	r, err := a.store.Rebuild(ctx, a.ID, savepoint.RebuildOptions{DryRun: a.DryRun, Reason: a.Reason, Actor: a.actor})
	const would = "Replays the game up to move %d with the rules of the running application, and replaces its snapshots. "
	switch {
	case err != nil:
	case a.DryRun && len(r.Differences) == 0:
		out = outcomef(would+"The state stays the same.", r.Head)
	case a.DryRun:
		out = outcomef(would+"The state changes.", r.Head)
	case r.Rebuilt > 0:
		out = outcomef("The rebuilt state is stored as move %d.", r.Rebuilt)
	default:
		err = a.note(ctx, a.ID, "rebuilt")
		out = outcomef("The rebuilt state is the same. It is stored as a snapshot.")
	}
	out.Differences = append(r.Differences, r.Uncorrected...)
	if err == nil && r.From > 0 {
		out.Differences = append(out.Differences, fmt.Sprintf("The moves up to %d are not stored, so their mistakes remain.", r.From))
	}
	return out, err
}

func (a *action) backup(ctx context.Context) (outcome, error) {
	db := a.h.db
	if _, ok := contract.As[engine.File](bridge.Of(db).Engine()); !ok {
		return outcome{}, fmt.Errorf("%w: the database is not in a file, so there is nothing to copy", savepoint.ErrUnsupported)
	}
	dir, err := filepath.Abs(cmp.Or(a.h.backups, filepath.Dir(beside.Locate(db.Path()).Home())))
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		return outcome{}, fmt.Errorf("cannot use inspect.Options.BackupDirectory: create the directory, or mount its disk: %w", err)
	}
	if a.DryRun {
		return outcomef("Copies the database, up to %.1f MB, to a new file in %s, with your reason in a text file next to it. Games continue during the backup.", float64(db.Stats().FileBytes)/1e6, dir), nil
	}
	path := filepath.Join(dir, filepath.Base(db.Path())+time.Now().UTC().Format(".20060102-150405.000")+".backup")
	note, err := os.OpenFile(path+".txt", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // created first, to reserve the name
	if err != nil {
		return outcome{}, err
	}
	_, err = fmt.Fprintln(note, a.signed())
	var r engine.BackupReport
	if err = errors.Join(err, note.Sync(), note.Close()); err == nil {
		r, err = db.BackupFile(ctx, path)
	}
	if err != nil {
		return outcome{}, errors.Join(err, os.Remove(note.Name()))
	}
	if r.Damaged > 0 {
		return outcomef("The backup is %s. It contains the database's %s unchanged.", path, plural.Count(r.Damaged, "corrupt value")), nil
	}
	return outcomef("The backup is %s.", path), nil
}
