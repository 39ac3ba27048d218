package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/carry"
	"github.com/liap-tui/savepoint/internal/jsonform"
	"github.com/liap-tui/savepoint/internal/readable"
	"github.com/liap-tui/savepoint/internal/when"
)

// A request for machines ends after searchTime, with what it has found and with where the next one goes on: so a page comes without a wait whatever the file
// holds.
const (
	searchTime   = 60 * time.Millisecond
	machinesPage = 50
	mostMachines = 1000
	mostSorted   = 20_000 // machines whose heads are read to find the newest ones; where there are more, the newest records lead to them
)

// search is a request for machines.
type search struct {
	texts        *readable.Reader // for where
	handler      *handler
	ctx          context.Context
	kind, prefix string // only this kind; only ids that begin with this
	phase        string
	where        where     // of the newest state
	since, until time.Time // of the newest record
	next         string
	most         int
	deadline     time.Time

	found  []json.RawMessage
	unread int // machines whose newest state could not be compared with where
}

// machines returns those with the newest records first. A search by the beginning of ids or by fields has the order of ids.
func (h *handler) machines(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	s := search{handler: h, ctx: r.Context(), texts: readable.New(h.db), kind: q.Get("kind"), prefix: q.Get("id"), phase: q.Get("phase"), next: q.Get("next"),
		deadline: time.Now().Add(searchTime), found: []json.RawMessage{}}
	for name, t := range map[string]*time.Time{"within": &s.since, "idle": &s.until} {
		if q.Get(name) == "" {
			continue
		}
		ago, err := when.Duration(q.Get(name))
		if err != nil {
			return wrongf("%s: %w", name, err)
		}
		*t = time.Now().Add(-ago)
	}
	var err error
	if s.most, err = limitOf(q, machinesPage, mostMachines); err != nil {
		return err
	}
	if s.where, err = parseWhere(q.Get("where")); err != nil {
		return err
	}
	for _, c := range s.where {
		if c.op == changed {
			return wrongf("where: %.40q needs a value, as in Round=3; a text with blanks needs quotes", c.name)
		}
	}
	next, err := s.run()
	if err != nil {
		return err
	}
	return writeJSON(w, map[string]any{"machines": s.found, "next": next, "unread": s.unread, "unknown": s.where.unknown()})
}

// The overview lists latestMachines. Up to fewMachines, it costs little to read all heads for that.
const (
	latestMachines = 11
	fewMachines    = 1000
)

// latest returns the machines that the overview lists. On a busy server the last few records name them.
func (h *handler) latest(ctx context.Context, kinds []kind) ([]json.RawMessage, error) {
	var machines int64
	for i := range kinds {
		machines += kinds[i].Machines + kinds[i].Deleted
	}
	s := search{handler: h, ctx: ctx, most: latestMachines, deadline: time.Now().Add(searchTime)}
	if machines > fewMachines {
		page, _ := h.db.Query(ctx, savepoint.Query{Newest: true, Limit: 4 * latestMachines}) // run has other ways
		seen := map[[2]string]bool{}
		for i := range page.Records {
			r := &page.Records[i]
			if key := [2]string{r.Kind, r.ID}; !seen[key] {
				seen[key] = true
				if head, ok := h.head(ctx, r.Kind, r.ID); ok && !head.Deleted {
					s.found = append(s.found, jsonform.Head(nil, &head, nil))
				}
			}
			if len(s.found) == latestMachines {
				return s.found, nil
			}
		}
	}
	s.found = []json.RawMessage{}
	_, err := s.run()
	return s.found[:min(len(s.found), latestMachines)], err
}

// Cursors begin with how the list is ordered.
const (
	byID       = "id:"
	byRecord   = "record:"
	byPosition = "position:"
)

func (s *search) run() (next string, err error) {
	switch {
	case s.prefix != "" || s.where != nil || strings.HasPrefix(s.next, byID):
		return s.list()
	case strings.HasPrefix(s.next, byRecord):
		return s.fromRecords(strings.TrimPrefix(s.next, byRecord))
	}
	heads, err := s.handler.newest.heads(s.ctx, s.handler.db)
	if err == nil && heads == nil {
		next, err := s.fromRecords("")
		if errors.Is(err, savepoint.ErrUnsupported) || err == nil && next == "" && len(s.found) == 0 { // an engine that cannot search; kinds that keep no records
			return s.list()
		}
		return next, err
	}
	return s.fromHeads(heads), err
}

// newestHeads are the heads of all machines, that with the newest record first.
type newestHeads struct {
	mu  sync.Mutex
	all []listed
}

// listed is a head, and why it cannot be read.
type listed struct {
	savepoint.Head
	problem error
}

// heads returns nil if there are too many. What it returns is at most a second old.
func (n *newestHeads) heads(ctx context.Context, db *savepoint.DB) ([]listed, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all != nil {
		return n.all, nil
	}
	kinds, err := db.Kinds(ctx)
	if err != nil {
		return nil, err
	}
	var machines int64
	for i := range kinds {
		machines += kinds[i].Machines + kinds[i].Deleted
	}
	if machines > mostSorted {
		return nil, nil
	}
	all := make([]listed, 0, machines)
	for i := range kinds {
		for head, err := range db.List(ctx, kinds[i].Name, savepoint.ListOptions{}) {
			if err != nil && head.ID == "" {
				return nil, err
			}
			all = append(all, listed{head, err})
		}
	}
	slices.SortFunc(all, func(a, b listed) int { return cmp.Compare(b.Pos, a.Pos) }) // those that are damaged are the last: their position is 0
	n.all = all
	time.AfterFunc(time.Second, n.forget)
	return all, nil
}

func (n *newestHeads) forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = nil
}

// fromHeads finds machines in the order of their newest records. Those that are damaged come at once, for they share a position.
func (s *search) fromHeads(heads []listed) (next string) {
	before, err := strconv.ParseUint(strings.TrimPrefix(s.next, byPosition), 10, 64)
	for i := range heads {
		h := &heads[i]
		if err == nil && h.Pos >= before || s.kind != "" && h.Kind != s.kind || h.problem == nil && !s.matches(&h.Head) {
			continue
		}
		if len(s.found) >= s.most && h.Pos > 0 {
			return next
		}
		s.found = append(s.found, jsonform.Head(nil, &h.Head, h.problem))
		next = byPosition + strconv.FormatUint(h.Pos, 10)
	}
	return ""
}

// full reports whether the page ends here.
func (s *search) full() bool { return len(s.found) >= s.most || time.Now().After(s.deadline) }

// fromRecords reads the records of all machines backwards. A machine is found at its newest one.
func (s *search) fromRecords(cursor string) (next string, err error) {
	seen := map[string]bool{}
	for !s.full() {
		page, err := s.handler.db.Query(s.ctx, savepoint.Query{Kind: s.kind, To: s.phase, Since: s.since, Until: s.until, Newest: true, Limit: 256, Cursor: cursor})
		if err != nil {
			return "", err
		}
		for i := range page.Records {
			r := &page.Records[i]
			if key := r.Kind + "\x00" + r.ID; !seen[key] {
				seen[key] = true
				if head, ok := s.handler.head(s.ctx, r.Kind, r.ID); ok && head.Seq == r.Seq && !head.Deleted {
					s.found = append(s.found, jsonform.Head(nil, &head, nil))
				}
			}
		}
		if cursor = page.Next; cursor == "" {
			return "", nil
		}
	}
	return byRecord + cursor, nil
}

// list reads the heads in the order of kinds and ids.
func (s *search) list() (next string, err error) {
	kinds, err := s.handler.db.Kinds(s.ctx)
	if err != nil {
		return "", err
	}
	fromKind, after, _ := strings.Cut(strings.TrimPrefix(s.next, byID), "\x00")
	for i := range kinds {
		name := kinds[i].Name
		if s.kind != "" && name != s.kind || name < fromKind {
			continue
		}
		if name != fromKind {
			after = ""
		}
		for head, err := range s.handler.db.List(s.ctx, name, savepoint.ListOptions{Prefix: s.prefix, After: after}) {
			if errors.Is(err, savepoint.ErrUnsupported) { // hidden ids have no beginning
				if head, ok := s.handler.head(s.ctx, name, s.prefix); ok && s.matches(&head) {
					s.found = append(s.found, jsonform.Head(nil, &head, nil))
				}
				break
			}
			if head.ID == "" { // the list has ended
				return "", err
			}
			if err != nil || s.matches(&head) {
				s.found = append(s.found, jsonform.Head(nil, &head, err))
			}
			if s.full() {
				return byID + name + "\x00" + head.ID, nil
			}
		}
	}
	return "", nil
}

func (s *search) matches(h *savepoint.Head) bool {
	return (s.phase == "" || h.Phase == s.phase) && !h.Updated.Before(s.since) && (s.until.IsZero() || !h.Updated.After(s.until)) && s.holds(h)
}

// holds reports whether the newest state of a machine has the values that are asked for.
func (s *search) holds(h *savepoint.Head) bool {
	if s.where == nil {
		return true
	}
	st, err := s.handler.textAt(s.ctx, s.texts, h.Kind, h.ID, savepoint.Latest())
	if err != nil || st.Behind > 0 {
		s.unread++
		return false
	}
	return s.where.holds(st.text)
}

// head returns the head of a machine, also of a deleted one.
func (h *handler) head(ctx context.Context, kind, id string) (head savepoint.Head, ok bool) {
	if found, _, err := carry.DurableHead(ctx, h.db, kind, id); !errors.Is(err, savepoint.ErrCorrupt) {
		head = found.(savepoint.Head)
		return head, err == nil && head.ID != ""
	}
	// The head is damaged. The newest record has the same, but for the beginning.
	for r := range h.db.Events(ctx, kind, id, savepoint.EventRange{Newest: true}) {
		if r.Seq > 0 { // otherwise it is an error, such as that there may be newer ones
			return savepoint.Head{Kind: kind, ID: id, Seq: r.Seq, Pos: r.Pos, Phase: r.To, Version: r.Version, Created: r.Time, Updated: r.Time}, true
		}
	}
	return head, false
}

// missing returns why there is no head of a machine.
func (h *handler) missing(ctx context.Context, kind, id string) error {
	if _, err := h.db.Kinds(ctx); err != nil {
		return err // the database is closed
	}
	return fmt.Errorf("%w: %s %q", savepoint.ErrNotFound, kind, id)
}
