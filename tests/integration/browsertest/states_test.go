package browsertest

import (
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// A tally is a state that can hold any string and any number.
type tally struct {
	Text  string
	Sum   uint64
	Notes map[string]string
}

type added struct {
	Text string
	N    uint64
}

func (e added) Apply(s *tally, _ savepoint.Meta) error {
	*s = tally{e.Text, s.Sum + e.N, map[string]string{e.Text: e.Text}}
	return nil
}

// picky is the event added in a later version of the application, which cannot replay everything
// that was stored.
type picky added

func (e picky) Apply(s *tally, m savepoint.Meta) error {
	if m.Seq == 5 {
		return errors.New("<b>no fifth</b>")
	}
	return added(e).Apply(s, m)
}

// tallies opens a file without snapshots, and also returns the URL of its inspector.
func tallies(t *testing.T, path string, event savepoint.Event[tally]) (*savepoint.Store[tally], string) {
	t.Helper()
	db, err := savepoint.Open(path, &savepoint.Options{Strategy: savepoint.EventSourced, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": event}, Unrecorded: true, Phase: func(s *tally) string { return s.Text }})
	require.NoError(t, err)
	return s, serve(t, inspect.Handler(db, inspect.Options{Actions: operator}))
}

// count adds one n times, so that the sum is the number of the move.
func count(t *testing.T, s *savepoint.Store[tally], id string, n int) {
	t.Helper()
	for ; n > 0; n -= 500 {
		_, err := s.Update(t.Context(), id, func(m *savepoint.Machine[tally]) (err error) {
			for range min(n, 500) {
				err = errors.Join(err, m.Append(added{"counting", 1}))
			}
			return err
		})
		require.NoError(t, err)
	}
}

func (b *tab) hasSum(n uint64) {
	b.t.Helper()
	b.reads(".tree > .pairs > :nth-child(2) > *", "Sum", fmt.Sprint(n)) // the second field, as in the struct
}

// TestPage_Markup checks that every view shows IDs, names, values and URLs verbatim, as well as a
// number that JavaScript would round.
func TestPage_Markup(t *testing.T) {
	const text, large = `"><img src=x onerror=f()>`, 1<<53 + 1
	ids := []string{"..", "a/b?c=d&e#f%41+", "</script><script>f()</script>"}
	b := newTab(t)
	s, address := tallies(t, newPath(t), added{})
	for _, id := range ids {
		_, err := s.Append(t.Context(), id, added{text, large}, savepoint.By(text), savepoint.Because(text))
		require.NoError(t, err)
	}
	b.open(address)
	for i, view := range []string{"Overview", "Machines", "Records"} {
		b.click("nav a", view)
		b.sees(".machines", text)
		b.click(".machines a", ids[i])
		b.reads("h1", ids[i])
		b.hasSum(large)
	}
	for _, place := range []string{".phase", ".row .actor", ".tree dt", ".tree dd", ".changes", ".meta"} {
		b.sees(place, text)
	}
	b.review("page-markup")
	assert.Contains(t, string(b.download()), fmt.Sprint(uint64(large)))
	b.click("nav a", "Days")
	b.click(".counts:last-child a", text)
	b.reads("[name=actor]", text)
	b.sees(".foot", "3 records")

	b.open(address + "machine?kind=tally&id=" + url.QueryEscape(text))
	b.reads(".why", "There is no game with this kind and ID.")
	b.click("summary", "Details")
	b.sees(".errors", text[1:])
}

func TestPage_Quarantine(t *testing.T) {
	b, path := newTab(t), newPath(t)
	s, _ := tallies(t, path, added{})
	count(t, s, "broken", 7)
	require.NoError(t, s.DB().Close())
	s, address := tallies(t, path, picky{})
	_, err := s.Load(t.Context(), "broken")
	require.Error(t, err)

	b.open(address)
	b.sees(".machines", "broken")
	b.review("page-degraded")
	b.click("a", "broken")
	b.sees(".quarantine", "the game's code fails")
	b.click(".quarantine summary", "Details")
	b.sees(".quarantine", "<b>no fifth</b>")
	b.click("button", "Show move 4")
	b.hasSum(4)
	b.review("page-quarantine")
	b.preview("Take back", "moves 5 to 7")
	b.confirm("mended")
	b.isAt(8)
	b.reads(".quarantine")
	b.hasSum(4)
}

// TestPage_LongGame checks that a page that falls far behind catches up, and can reach every part
// of a game that is too long for one timeline.
func TestPage_LongGame(t *testing.T) {
	b := newTab(t)
	s, address := tallies(t, newPath(t), added{})
	count(t, s, "long", 10)
	b.open(address + "machine?kind=tally&id=long")
	b.hasSum(10)
	count(t, s, "long", 30990)
	b.isAt(31000)
	b.hasSum(31000)
	b.click("input.outline", "")
	middle := value[uint64](b, `(n => n < 20000 ? n : null)(+probe.all('[role=slider]')[0].ariaValueNow)`)
	assert.InDelta(t, 15500, middle, 500)
	b.hasSum(middle)
	b.review("page-long")
	b.fill("input[aria-label=Move]", "77"+kb.Enter)
	b.hasSum(77)
}
