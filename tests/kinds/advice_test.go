package kinds_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// overwritten sets the entire state. It stores its own copy, so a change to S affects it too.
type overwritten[S any] struct{ To S }

func (e overwritten[S]) Apply(s *S, _ savepoint.Meta) error { *s = e.To; return nil }

// An advisedRelease starts on a database, and returns the state of the machine "a" as text.
type advisedRelease func(t *testing.T, at dbtest.Place) (string, error)

// advised returns a release with the state S. If write is not nil, it stores that state.
func advised[S any](write *S, changes ...func(*savepoint.Kind[S])) advisedRelease {
	return func(t *testing.T, at dbtest.Place) (string, error) {
		k := savepoint.Kind[S]{Name: "wallet", Version: savepoint.V(1, 0, 0), Events: savepoint.Events[S]{"set": overwritten[S]{}}, Recorded: true}
		for _, change := range changes {
			change(&k)
		}
		path, o := at(savepoint.Options{})
		db := dbtest.Open(t, path, o)
		defer func() { require.NoError(t, db.Close()) }()
		s, err := savepoint.Register(db, k)
		if err != nil {
			return "", err
		}
		if write != nil {
			dbtest.AppendAll(t, s, "a", savepoint.Event[S](overwritten[S]{*write}))
		}
		st, err := s.Load(t.Context(), "a")
		return fmt.Sprintf("%+v", st.Value), err
	}
}

// migratedBy raises the major version, and applies up to the state and to its copy in the event.
func migratedBy[S any](up func(map[string]any)) func(*savepoint.Kind[S]) {
	return func(k *savepoint.Kind[S]) {
		from, to := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
		k.Version = to
		k.Migrations = []savepoint.Migration{
			{From: from, To: to, Up: func(d savepoint.Doc) (savepoint.Doc, error) { up(d); return d, nil }},
			{From: from, To: to, Event: "set", Up: func(d savepoint.Doc) (savepoint.Doc, error) { up(d["To"].(map[string]any)); return d, nil }},
		}
	}
}

type (
	advisedSuit  int // hearts, spades
	advisedMoved int // clubs, hearts, spades
	advisedKept  int // hearts, spades, clubs
)

func nameAmong(n int, names ...string) string {
	if n < 0 || n >= len(names) {
		return fmt.Sprint(n)
	}
	return names[n]
}

func (s advisedSuit) String() string  { return nameAmong(int(s), "hearts", "spades") }
func (s advisedMoved) String() string { return nameAmong(int(s), "clubs", "hearts", "spades") }
func (s advisedKept) String() string  { return nameAmong(int(s), "hearts", "spades", "clubs") }

// TestAdvice_FirstStepKeepsTheData makes a change that Register refuses, takes the first step that
// the error names, and reads the state.
func TestAdvice_FirstStepKeepsTheData(t *testing.T) {
	type (
		wallet  struct{ Coins int32 }
		counted struct{ Coins, Matches int32 }
		renamed struct{ Credits int32 }
		tagged  struct {
			Credits int32 `msgpack:"Coins"`
		}
		withAlias struct {
			Credits int32 `msgpack:"Credits,alias:Coins"`
		}
		two       struct{ Credits, Matches int32 }
		twoTagged struct {
			Credits int32 `msgpack:"Coins"`
			Matches int32
		}
		wider struct {
			Credits int64
			Matches int32
		}
		widerTagged struct {
			Credits int64 `msgpack:"Coins"`
			Matches int32
		}
		seats[S any] struct{ Seats []S }
		reused       struct{ Coins, Matches, Wins int32 }
		matches      struct{ Matches int32 }
		text         struct{ Coins string }
		card[S any]  struct{ Suit S }
		lives        struct{ Coins, Lives int32 }
	)
	const keepName = "keep the stored name: tag that field `msgpack:\"Coins\"`"
	first := advised(&wallet{500})
	inPhase := func(phase string, legal ...string) func(*savepoint.Kind[wallet]) {
		return func(k *savepoint.Kind[wallet]) {
			k.Phase = func(w *wallet) string { return map[bool]string{true: phase, false: "new"}[w.Coins > 0] }
			if legal != nil {
				k.Legal = map[string][]string{"new": legal}
			}
		}
	}
	threeLives := func(k *savepoint.Kind[lives]) { k.New = func() lives { return lives{Lives: 3} } }
	otherEvent := func(k *savepoint.Kind[wallet]) { k.Events = savepoint.Events[wallet]{"put": overwritten[wallet]{}} }
	otherName := func(k *savepoint.Kind[wallet]) { k.Name = "purse" }
	unchanged := func(map[string]any) {}

	for name, c := range map[string]struct {
		earlier  []advisedRelease
		refused  advisedRelease
		advice   string // is in the first problem, before any other step
		followed advisedRelease
		want     string
		back     string // what the first release then reads, if it can
	}{
		"renamed": {
			refused: advised[renamed](nil), advice: "if it was renamed to Credits, " + keepName,
			followed: advised[tagged](nil), want: "{Credits:500}", back: "{Coins:500}"},
		"renamed, and written": {
			refused: advised[renamed](nil), advice: keepName,
			followed: advised(&tagged{600}), want: "{Credits:600}", back: "{Coins:600}"},
		"renamed beside a new field": {
			refused: advised[two](nil), advice: "if it was renamed to Credits or Matches, " + keepName,
			followed: advised[twoTagged](nil), want: "{Credits:500 Matches:0}"},
		"renamed beside a field of a later release": {earlier: []advisedRelease{first, advised(&counted{500, 2})},
			refused: advised[two](nil), advice: "if it was renamed to Credits, " + keepName,
			followed: advised[twoTagged](nil), want: "{Credits:500 Matches:2}"},
		"renamed and widened": {
			refused: advised[wider](nil), advice: "if it was renamed to Matches or Credits, " + keepName,
			followed: advised[widerTagged](nil), want: "{Credits:500 Matches:0}"},
		"renamed in an element": {earlier: []advisedRelease{advised(&seats[wallet]{[]wallet{{500}}})},
			refused: advised[seats[two]](nil), advice: "if it was renamed to Credits or Matches, " + keepName,
			followed: advised[seats[twoTagged]](nil), want: "{Seats:[{Credits:500 Matches:0}]}"},
		"alias removed": {earlier: []advisedRelease{first, advised(&withAlias{600})},
			refused: advised[renamed](nil), advice: "tag that field `msgpack:\"Credits,alias:Coins\"`",
			followed: advised[withAlias](nil), want: "{Credits:600}"},
		"removed": {earlier: []advisedRelease{advised(&counted{500, 2})},
			refused: advised[matches](nil), advice: "put it back",
			followed: advised[counted](nil), want: "{Coins:500 Matches:2}"},
		"retyped": {
			refused: advised[text](nil), advice: "raise the major version and add a migration",
			followed: advised(nil, migratedBy[text](func(d map[string]any) { d["Coins"] = fmt.Sprint(d["Coins"]) })), want: "{Coins:500}"},
		"set by New": {
			refused: advised(nil, threeLives), advice: "add a migration of the state whose Up sets the values",
			followed: advised(nil, threeLives, migratedBy[lives](func(d map[string]any) { d["Lives"] = int64(3) })), want: "{Coins:500 Lives:3}"},
		"name reused": {
			earlier: []advisedRelease{advised(&counted{500, 2}), advised(&wallet{500}, func(k *savepoint.Kind[wallet]) { k.Without = []string{"Matches", "set.To.Matches"} })},
			refused: advised[reused](nil), advice: "choose a different name",
			followed: advised(nil, func(k *savepoint.Kind[lives]) { k.Without = []string{"Matches", "set.To.Matches"} }), want: "{Coins:500 Lives:0}"},
		"constant moved": {earlier: []advisedRelease{advised(&card[advisedSuit]{1})},
			refused: advised[card[advisedMoved]](nil), advice: "give the constants their former numbers",
			followed: advised[card[advisedKept]](nil), want: "{Suit:spades}"},
		"event renamed": {
			refused: advised(nil, otherEvent), advice: "list it",
			followed: advised[wallet](nil), want: "{Coins:500}"},
		"phase not legal": {earlier: []advisedRelease{advised(&wallet{500}, inPhase("rich", "rich"))},
			refused: advised(nil, inPhase("rich", "poor")), advice: "list the phase",
			followed: advised(nil, inPhase("rich", "poor", "rich")), want: "{Coins:500}"},
		"phase renamed": {earlier: []advisedRelease{advised(&wallet{500}, inPhase("rich"))},
			refused: advised(nil, inPhase("wealthy"), func(k *savepoint.Kind[wallet]) { k.Version = savepoint.V(1, 1, 0) }), advice: "raise Kind.Version, and add a migration of the state",
			followed: advised(nil, inPhase("wealthy"), migratedBy[wallet](unchanged)), want: "{Coins:500}"},
		"kind renamed": {
			refused: advised(nil, otherName), advice: "list the old name in Kind.FormerNames",
			followed: advised(nil, otherName, func(k *savepoint.Kind[wallet]) { k.FormerNames = []string{"wallet"} }), want: "{Coins:500}", back: "{Coins:500}"},
		"major version": {
			refused: advised(nil, func(k *savepoint.Kind[wallet]) { k.Version = savepoint.V(2, 0, 0) }), advice: "add a migration",
			followed: advised(nil, migratedBy[wallet](unchanged)), want: "{Coins:500}"},
	} {
		t.Run(name, func(t *testing.T) {
			at := dbtest.Somewhere(t)
			if c.earlier == nil {
				c.earlier = []advisedRelease{first}
			}
			for _, release := range c.earlier {
				dbtest.Must(t)(release(t, at))
			}
			_, err := c.refused(t, at)
			refusal, ok := errors.AsType[*savepoint.KindError](err)
			require.True(t, ok, "%v", err)
			before, _, found := strings.Cut(refusal.Problems[0], c.advice)
			require.True(t, found, refusal.Problems[0])
			assert.NotRegexp(t, `;|, or |Without`, before)
			assert.Equal(t, c.want, dbtest.Succeeds[string](t)(c.followed(t, at)))
			if c.back != "" {
				assert.Equal(t, c.back, dbtest.Succeeds[string](t)(advised[wallet](nil)(t, at)))
			}
		})
	}

	// Several errors advise a migration. One that forgets the field must not drop it.
	t.Run("empty migration", func(t *testing.T) {
		at := dbtest.Somewhere(t)
		dbtest.Must(t)(first(t, at))
		_, err := advised(nil, migratedBy[renamed](unchanged))(t, at)
		assert.ErrorContains(t, err, "Coins")
		assert.Equal(t, "{Coins:500}", dbtest.Succeeds[string](t)(advised[wallet](nil)(t, at)))
	})
}
