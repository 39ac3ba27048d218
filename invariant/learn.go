package invariant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// ErrTooFew means that there are fewer than ten machines to learn from.
var ErrTooFew = errors.New("too few machines")

const (
	minMachines = 10
	minSupport  = 3 // a rule must apply in this many machines of each half
	maxMachines = 100_000
	maxCells    = 1000

	// The sample is drawn from at least this many machines and states, if they exist.
	surveyMachines = 100
	surveyStates   = 30_000
)

var errCells = fmt.Errorf("the histories contain more than %d combinations of previous phase, event and next phase: keep round numbers and player names out of phase names", maxCells)

// Learn infers the rules that hold in every state of the machines that o selects. The kind must be
// registered. Under SnapshotOnly, Learn reads only the latest state of each machine.
//
// Learn derives candidate rules from half of the machines, and tests them on the other half to
// decide which to keep. It omits rules that follow directly from other rules. The rules that are
// most likely to be real rules of the game (see Rule.Core) come first. The result is deterministic.
// Learn assumes that the machines are correct: a rule that one of them breaks is not learned.
//
// Use several hundred machines. Learn returns [ErrTooFew] for fewer than ten, and sets
// [Rules.Warning] if there are so few that correct games may often break the learned rules.
//
// Learn uses all processors, and its memory does not grow with the histories. It reads at most
// 100,000 machines and 400 field paths (such as Players.*.Score) in their states, and skips what it
// cannot read; [Rules.Notes] reports any such omission.
func Learn(ctx context.Context, db *savepoint.DB, kind string, o savepoint.ListOptions) (*Rules, error) {
	l := &learner{db: db, rules: &Rules{Kind: kind}, unread: map[string]bool{}, optional: map[*term]bool{}}
	if err := l.run(ctx, o); err != nil {
		return nil, fmt.Errorf("invariant: learn %.60q: %w", kind, err)
	}
	return l.rules, nil
}

// A learner holds the state of one Learn call.
type learner struct {
	db       *savepoint.DB
	rules    *Rules
	machines []machine // shuffled
	half     int       // machines before this index suggest rules; the rest test them
	terms    *terms

	mu       sync.Mutex
	unread   map[string]bool // IDs of machines that could not be read to the end
	optional map[*term]bool  // fields that some state lacks
}

type machine struct {
	id       string
	seq, lot uint64
}

func (l *learner) run(ctx context.Context, o savepoint.ListOptions) error {
	info, err := kindInfo(ctx, l.db, l.rules.Kind)
	if err != nil {
		return err
	}
	l.rules.Version = latestVersion(info)
	if err := l.list(ctx, o); err != nil {
		return err
	}
	candidates, err := l.survey(ctx)
	if err != nil {
		return err
	}
	claims, err := l.fit(ctx, candidates)
	if err != nil {
		return err
	}
	seen := support{l.rules.Machines, l.rules.States}
	if err := l.confirm(ctx, claims); err != nil {
		return err
	}
	if l.rules.Machines < minMachines {
		return l.tooFew(ctx, l.rules.Machines)
	}
	unseen := support{l.rules.Machines - seen.machines, l.rules.States - seen.states}
	l.rules.Warning = warning(l.rules.Machines, unseen.machines, outliers(claims))
	l.rules.Dropped = len(claims)
	claims = slices.DeleteFunc(claims, func(c *learned) bool { return c.breakers > 0 || c.machines < minSupport })
	l.rules.Dropped -= len(claims)
	claims = prune(claims)
	l.rules.Rules = rank(claims, unseen)
	for _, t := range l.terms.all {
		if l.optional[t] && slices.ContainsFunc(claims, func(c *learned) bool { return c.needs(t) }) {
			l.rules.Optional = append(l.rules.Optional, t.path)
		}
	}
	if len(l.unread) > 0 {
		l.notef("%s", l.whyUnread(ctx))
	}
	return nil
}

func (l *learner) notef(format string, args ...any) {
	l.rules.Notes = append(l.rules.Notes, fmt.Sprintf(format, args...))
}

func (l *learner) tooFew(ctx context.Context, n int) error {
	err := fmt.Errorf("%w: found %d, but at least %d are needed to tell rules from coincidences; several hundred are better", ErrTooFew, n, minMachines)
	if len(l.unread) > 0 {
		return fmt.Errorf("%w; %s", err, l.whyUnread(ctx))
	}
	return err
}

func (l *learner) whyUnread(ctx context.Context) string {
	id := slices.Min(slices.Collect(maps.Keys(l.unread)))
	text := fmt.Sprintf("%d of the machines cannot be read to the end, such as %.60q", len(l.unread), id)
	for _, err := range history(ctx, l.db, l.rules.Kind, id, savepoint.EventRange{}) {
		if err != nil {
			return text + ": " + err.Error()
		}
	}
	return text
}

func (l *learner) list(ctx context.Context, o savepoint.ListOptions) error {
	draw := func() {
		slices.SortFunc(l.machines, func(a, b machine) int { return cmp.Compare(a.lot, b.lot) })
		l.machines = l.machines[:min(len(l.machines), maxMachines)]
	}
	n := 0
	for h, err := range l.db.List(ctx, l.rules.Kind, o) {
		if err != nil && (h.ID == "" || fatal(ctx, err)) { // an error for one machine recurs when that machine is read
			return err
		}
		n, l.machines = n+1, append(l.machines, machine{h.ID, h.Seq, identity(h.ID)})
		if len(l.machines) == 2*maxMachines {
			draw()
		}
	}
	draw()
	if n < minMachines {
		return l.tooFew(ctx, n)
	} else if n > maxMachines {
		l.notef("%d of %d machines were sampled at random", maxMachines, n)
	}
	l.half = (len(l.machines) + 1) / 2
	return nil
}

// read calls fn with each state that machine i had when it was listed.
func (l *learner) read(ctx context.Context, i int, fn func(*state) error) error {
	m := l.machines[i]
	for s, err := range history(ctx, l.db, l.rules.Kind, m.id, savepoint.EventRange{To: m.seq}) {
		if err == nil {
			err = fn(s)
		} else if !fatal(ctx, err) {
			l.mu.Lock()
			l.unread[m.id], err = true, nil
			l.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// study is like read, but also passes fn a frame for each state. It adds the machine and its states
// to the counts in l.rules, so it must be called only once per machine.
func (l *learner) study(ctx context.Context, i int, fn func(*state, *frame) error) error {
	frames := framer{terms: l.terms}
	optional := make([]bool, len(l.terms.all))
	states := 0
	err := l.read(ctx, i, func(s *state) error {
		f := frames.frame(s)
		for j, t := range l.terms.all {
			optional[j] = optional[j] || (t.op == opField && f.column(t).lacks != nil)
		}
		states++
		return fn(s, f)
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rules.Machines += min(states, 1)
	l.rules.States += int64(states)
	for j, t := range l.terms.all {
		l.optional[t] = l.optional[t] || optional[j]
	}
	return err
}

// survey is the first stage of learning. It samples states from the first half of the machines,
// discovers their fields, and returns the candidates for rules that the sample suggests.
func (l *learner) survey(ctx context.Context) ([]*candidate, error) {
	drawn := sample{cells: map[cell][]sampled{}, actors: map[string]bool{}, quota: perCell}
	for i, n := 0, 0; i < l.half && (i < surveyMachines || n < surveyStates); i++ {
		if err := l.read(ctx, i, func(s *state) error {
			n++
			drawn.add(i, s)
			if len(drawn.cells) > maxCells {
				return errCells
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	states := drawn.all()
	if len(states) == 0 {
		return nil, l.tooFew(ctx, 0)
	}
	s := discover(states, drawn.actors)
	l.terms = s.terms
	if len(s.leftOut) > 0 {
		l.notef("the states have more than %d paths: %d %s omitted, such as %.80q", maxPaths, len(s.leftOut), plural.Pick(len(s.leftOut), "is", "are"), s.leftOut[0])
	}
	p := propose(s, states)
	if p.full {
		l.notef("only the first %d candidates were tried", maxCandidates)
	}
	return p.found, nil
}

// fit is the second stage of learning. It measures the candidates in every state of the first half
// of the machines, and returns the claims that fit the measurements.
func (l *learner) fit(ctx context.Context, candidates []*candidate) ([]*learned, error) {
	all := fitter{candidates: candidates, cells: map[cell]*readings{}, extents: map[setting][]extent{}, states: map[setting]int64{}}
	err := parallel.Do(ctx, runtime.GOMAXPROCS(0), l.half, func(i int) (map[cell]*readings, error) {
		cells := map[cell]*readings{}
		return cells, l.study(ctx, i, func(s *state, f *frame) error {
			r := readingsOf(cells, s.cell, len(candidates))
			for j, c := range candidates {
				r.spans[j] = r.spans[j].union(c.measure(f).span)
			}
			r.states++
			if len(cells) > maxCells {
				return errCells
			}
			return nil
		})
	}, func(_ int, cells map[cell]*readings, err error) error {
		all.add(cells)
		if len(all.cells) > maxCells {
			return errCells
		}
		return err
	})
	if err != nil || len(all.cells) == 0 {
		return nil, err
	}
	return all.fit(l.terms), nil
}

// support is a number of machines and a number of their states, such as the ones to which a claim
// applied.
type support struct {
	machines int
	states   int64
}

// evidence is the result of testing a claim on the second half of the machines, which were not used
// to derive it.
type evidence struct {
	support      // where the claim applies
	breakers int // how many machines break it
	breaker  int // one of those machines
	nearest  example
}

// An example is a state that illustrates a claim, for Rule.Nearest. The state either just reaches
// the claim's limit, or exceeds the limit but is exempt because of the claim's condition. The zero
// value means that there is no example.
type example struct {
	miss    float64 // 0 at the limit
	machine int
	text    string
}

// before reports whether e is a better example than o. The best example is the one that exceeds the
// claim's limit by the least. An example exactly at the limit is used only if there is no other.
func (e example) before(o example) bool {
	return e.text != "" && (o.text == "" || cmp.Or(cmp.Compare(unless(e.miss > 0), unless(o.miss > 0)), cmp.Compare(e.miss, o.miss), e.machine-o.machine) < 0)
}

// A trial holds the results of testing all claims on one machine.
type trial struct {
	machine  int
	evidence []evidence
}

// confirm tests the claims on the second half of the machines.
func (l *learner) confirm(ctx context.Context, claims []*learned) error {
	return parallel.Do(ctx, runtime.GOMAXPROCS(0), len(l.machines)-l.half, func(i int) (*trial, error) {
		t := &trial{i, make([]evidence, len(claims))}
		l.mu.Lock()
		for j, c := range claims {
			t.evidence[j].nearest = c.nearest // so that only a better example is formatted
		}
		l.mu.Unlock()
		return t, l.study(ctx, l.half+i, func(s *state, f *frame) error {
			t.see(claims, s, f)
			return nil
		})
	}, func(_ int, t *trial, err error) error {
		if err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for j, e := range t.evidence {
			claims[j].add(e)
		}
		return nil
	})
}

func (e *evidence) add(one evidence) {
	e.states += one.states
	if one.states > 0 {
		e.machines++
	}
	if one.breakers > 0 {
		e.breakers, e.breaker = e.breakers+1, one.breaker
	}
	if one.nearest.before(e.nearest) {
		e.nearest = one.nearest
	}
}

func (t *trial) see(claims []*learned, s *state, f *frame) {
	var r reading
	for i, c := range claims {
		if i == 0 || !c.sameProbe(claims[i-1]) {
			r = c.measure(f)
		}
		if r.empty() {
			continue
		}
		e := &t.evidence[i]
		miss := c.miss(r)
		covered := c.when.covers(f.cell)
		near := example{miss, t.machine, "outside the condition"}
		if covered {
			e.states, near.text = e.states+1, "at the limit"
			if miss > 0 {
				e.breakers, e.breaker = 1, t.machine
			}
		}
		if ((covered && miss == 0 && (c.form == formRange || c.form == formCount)) || (!covered && miss > 0 && c.terms[0].op != opPhase)) && near.before(e.nearest) {
			near.text = fmt.Sprintf("%s, %s at %d: %s", near.text, brief(s.head.ID), s.head.Seq, c.found(f, r))
			e.nearest = near
		}
	}
}
