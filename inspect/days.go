package inspect

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/analysis"
	"github.com/liap-tui/savepoint/report"
)

// countTime limits the time that the Days view spends counting records, so that opening the view
// does not read an entire large file. The query parameter "all" removes the limit.
const countTime = 2 * time.Second

// counts holds the results of package analysis for one kind.
type counts struct {
	Kind     string    `json:"kind"`
	Partial  bool      `json:"partial"` // time ran out before all machines were read
	Machines int       `json:"machines"`
	Lost     int       `json:"lost"`
	All      counted   `json:"all"`
	Days     []counted `json:"days"` // in UTC
	Events   []counted `json:"events"`
	Paths    []counted `json:"paths"`
	Actors   []counted `json:"actors"`
}

// counted holds the statistics of one group of records, such as the records of one day: their
// number, and percentiles of the seconds between each record and the previous one.
type counted struct {
	Name    string  `json:"name,omitempty"`
	From    string  `json:"from,omitempty"` // for a path: the phase that precedes Name
	Records int     `json:"records"`
	P50     float64 `json:"p50,omitempty"`
	P95     float64 `json:"p95,omitempty"`
}

func countedOf(name, from string, n int, took *report.Latency) counted {
	return counted{name, from, n, took.P50.Seconds(), took.P95.Seconds()}
}

// days serves the Days view: the number of a kind's records, and the time between them. If the
// request names no kind, days uses the first kind that has machines.
func (h *handler) days(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	since, until, err := windowOf(q)
	if err != nil {
		return err
	}
	kinds, err := h.db.Kinds(ctx)
	if err != nil {
		return err
	}
	c := counts{Kind: q.Get("kind"), Days: []counted{}, Events: []counted{}, Paths: []counted{}, Actors: []counted{}}
	i := slices.IndexFunc(kinds, func(k savepoint.KindInfo) bool { return k.Name == c.Kind || (c.Kind == "" && k.Machines+k.Deleted > 0) })
	if i < 0 && c.Kind != "" {
		return refusef(http.StatusNotFound, "unknown kind %.60q: the overview lists all kinds", c.Kind)
	} else if i < 0 {
		return writeJSON(w, c)
	}
	c.Kind = kinds[i].Name
	if !q.Has("all") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, countTime)
		defer cancel()
	}
	a, err := analysis.Records(c.Kind, h.recordsOf(ctx, &c, since), analysis.Options{Since: since, Until: until})
	if err != nil {
		return err
	}
	c.Machines, c.Lost, c.All = a.Machines, c.Lost+a.Lost, countedOf("", "", a.Records, &a.Took)
	for i, d := range a.Days {
		c.Days = append(c.Days, countedOf(d.Day.Format(time.DateOnly), "", d.Count, &a.DaysTook[i]))
	}
	for _, e := range a.Events {
		c.Events = append(c.Events, countedOf(e.Name, "", e.Count, &e.Took))
	}
	for _, p := range a.Paths {
		c.Paths = append(c.Paths, countedOf(p.To, p.From, p.Count, &p.Took))
	}
	for _, actor := range a.Actors {
		c.Actors = append(c.Actors, counted{Name: actor.Name, Records: actor.Count})
	}
	return writeJSON(w, c)
}

// recordsOf yields the records of the machines of c.Kind that were written since the given time. It
// skips unreadable data and counts it in c.Lost. If ctx is done first, it stops and sets c.Partial.
func (h *handler) recordsOf(ctx context.Context, c *counts, since time.Time) iter.Seq2[savepoint.AnyRecord, error] {
	return func(yield func(savepoint.AnyRecord, error) bool) {
		pass := func(rec savepoint.AnyRecord, err error) bool {
			switch {
			case ctx.Err() != nil:
				c.Partial = true
				return false
			case rec.Seq == 0 && errors.Is(err, savepoint.ErrCorrupt):
				c.Lost++
				return true
			}
			return errors.Is(err, savepoint.ErrNotFound) || yield(rec, err) // ErrNotFound: purged since it was listed
		}
		for head, err := range h.db.List(ctx, c.Kind, savepoint.ListOptions{Deleted: true, Since: since}) {
			if err != nil && head.ID != "" { // One unreadable machine does not end the count.
				c.Lost++
				continue
			}
			if err != nil {
				if !pass(savepoint.AnyRecord{}, err) {
					return
				}
				continue
			}
			for rec, err := range h.db.Events(ctx, c.Kind, head.ID, savepoint.EventRange{}) {
				if !pass(rec, err) {
					return
				}
			}
		}
	}
}
