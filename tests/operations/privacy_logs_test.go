package operations_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// Each value, key and label of a hiddenTable contains one of these.
const (
	hiddenText   = "secret"
	hiddenNumber = 987654321
)

type hiddenTable[N any] struct {
	Seats map[string]hiddenSeat[N]
	Pins  map[int]bool
	Deck  []string
	Extra any
}

type hiddenSeat[N any] struct {
	Card string
	Gold N
}

// hiddenDeal is the event of the first release, and changedDeal and narrowDeal that of later ones.
type (
	hiddenDeal  struct{}
	changedDeal struct{}
	narrowDeal  struct{}
)

func dealHidden(g *hiddenTable[int], n int) error {
	text := fmt.Sprint(hiddenText, n)
	g.Seats = map[string]hiddenSeat[int]{hiddenText + ": ann": {text, hiddenNumber}}
	g.Pins, g.Deck, g.Extra = map[int]bool{hiddenNumber: n == 0}, []string{text}, map[string]any{hiddenText: text}
	return nil
}

func (hiddenDeal) Apply(g *hiddenTable[int], _ savepoint.Meta) error  { return dealHidden(g, 0) }
func (changedDeal) Apply(g *hiddenTable[int], _ savepoint.Meta) error { return dealHidden(g, 1) }
func (narrowDeal) Apply(*hiddenTable[int8], savepoint.Meta) error     { return nil }

func hiddenKind(deal savepoint.Event[hiddenTable[int]]) savepoint.Kind[hiddenTable[int]] {
	return savepoint.Kind[hiddenTable[int]]{
		Name: "table", Events: savepoint.Events[hiddenTable[int]]{"deal": deal}, Recorded: true,
		Labels: hiddenLabels,
	}
}

// otherLabels changes hiddenLabels in a way that Register cannot notice.
var otherLabels atomic.Bool

func hiddenLabels(g *hiddenTable[int]) []string {
	if otherLabels.Load() {
		return []string{"card:" + g.Deck[0]}
	}
	return g.Deck
}

// A disclosure collects what a database says to its operators.
type disclosure struct {
	mu   sync.Mutex
	text strings.Builder
}

func (d *disclosure) Write(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.text.Write(b)
}

// disclosedBy runs a release on a file, and returns its log, its health and the error of its
// rehearsal. It fails the test if they contain anything from a hiddenTable.
func disclosedBy[S any](t *testing.T, path string, k savepoint.Kind[S], use func(*savepoint.Store[S])) string {
	t.Helper()
	var d disclosure
	db, err := savepoint.Open(path, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&d, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	require.NoError(t, err)
	if s, err := savepoint.Register(db, k); err != nil {
		fmt.Fprintln(&d, err)
	} else {
		fmt.Fprintln(&d, "rehearsal:", db.Rehearse(t.Context()))
		_, err := s.Load(t.Context(), "g")
		fmt.Fprintln(&d, "load:", err)
		time.Sleep(3 * time.Hour) // The background verification runs.
		fmt.Fprintln(&d, db.Health())
		use(s)
	}
	require.NoError(t, db.Close())
	assert.NotContains(t, d.text.String(), hiddenText)
	assert.NotContains(t, d.text.String(), fmt.Sprint(hiddenNumber))
	return d.text.String()
}

func storeHidden(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, hiddenKind(hiddenDeal{}))
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "g", hiddenDeal{})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	return path
}

// verifyShows returns a function that checks that Verify's report has the given text.
func verifyShows(t *testing.T, text string) func(*savepoint.Store[hiddenTable[int]]) {
	return func(s *savepoint.Store[hiddenTable[int]]) {
		r, err := s.Verify(t.Context(), "g")
		require.NoError(t, err)
		assert.Contains(t, r.String(), text)
	}
}

func TestPrivacy_ChangedRuleNamesPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		said := disclosedBy(t, storeHidden(t), hiddenKind(changedDeal{}), verifyShows(t, `Deck[0]: "secret1" != "secret0"`))
		assert.Contains(t, said, "Deck[0], Extra, Pins[...]")
	})
}

func TestPrivacy_ChangedLabelsAreNotQuoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := storeHidden(t)
		otherLabels.Store(true)
		defer otherLabels.Store(false)
		said := disclosedBy(t, path, hiddenKind(hiddenDeal{}), verifyShows(t, `Labels returns ["card:secret0"]`))
		assert.Contains(t, said, "Labels")
	})
}

func TestPrivacy_MisfitNamesPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := savepoint.Kind[hiddenTable[int8]]{
			Name: "table", Events: savepoint.Events[hiddenTable[int8]]{"deal": narrowDeal{}}, Recorded: true,
			Version: savepoint.V(2, 0, 0),
			Migrations: []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
				Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}},
		}
		said := disclosedBy(t, storeHidden(t), k, func(*savepoint.Store[hiddenTable[int8]]) {})
		assert.Contains(t, said, "Seats[...].Gold")
	})
}

// The error of a save is logged, and is a reason in Health.
func TestPrivacy_FailedSaveNamesPath(t *testing.T) {
	type unregistered struct{}
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer db.Close()
	s, err := keep.Register(db, keep.Kind[hiddenTable[any]]{Name: "table"})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "g", &hiddenTable[any]{Seats: map[string]hiddenSeat[any]{hiddenText: {Gold: unregistered{}}}})
	require.ErrorContains(t, err, "Seats[...].Gold")
	assert.NotContains(t, fmt.Sprint(err, db.Health()), hiddenText)
}
