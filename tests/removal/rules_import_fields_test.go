//go:build slow

package removal_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// After a rollback, an undo copies a state without the fields that the previous release lacks. In an
// imported game that is no sign of a changed rule, but a difference in another field still is.
func TestRules_ImportOfAnUndoThatLacksAField(t *testing.T) {
	t.Parallel()
	from := dartsPath(t)
	dbtest.WithKind(t, from, savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, firstDarts, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		_, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.BeforeLast()})
		require.NoError(t, err)
	})
	lines := exportDarts(t, from, firstDarts)
	require.Contains(t, lines, `"Leg":2,`)
	lines = strings.ReplaceAll(lines, `"Leg":2,`, "")

	path, _ := importDarts(t, lines, firstDarts)
	serveDarts(t, path, firstDarts, nil, func(s *savepoint.Store[darts]) {
		st, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		assert.Equal(t, darts{Score: 2, Leg: 2, Status: "Annabel has 2"}, st.Value)
		assertNoFault(t, s, "g")

		require.NoError(t, forgetThrower(t, s, "g"))
		st, err = s.At(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err, "after a redaction")
		assert.Equal(t, darts{Score: 2, Leg: 2, Status: "erased has 2"}, st.Value)
		assert.Equal(t, darts{Score: 2, Status: "erased has 2"}, dbtest.Load(t, s, "g").Value)
		assertNoFault(t, s, "g")
	})

	changed := dartsKind(1, tenfoldThrow{})
	path, _ = importDarts(t, lines, changed)
	serveDarts(t, path, changed, nil, func(s *savepoint.Store[darts]) {
		_, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}

// The digest of such a copy covers the state that a load gives, which has the field.
func TestRules_ImportedCopyThatLacksAFieldMatchesItsDigest(t *testing.T) {
	t.Parallel()
	from, k := dartsPath(t), firstDarts
	k.Strategy = savepoint.EventSourced // No snapshot takes the place of the digest.
	dbtest.WithKind(t, from, savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, k, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[darts]) error { return m.RevertTo(savepoint.BeforeLast()) })
		require.NoError(t, err)
	})
	lines := exportDarts(t, from, k)
	require.Contains(t, lines, `"Over":false,"Score":2`)
	path, _ := importDarts(t, strings.Replace(lines, `"Over":false,"Score":2`, `"Score":2`, 1), k)
	serveDarts(t, path, k, nil, func(s *savepoint.Store[darts]) {
		assertNoFault(t, s, "g")
		require.NoError(t, forgetThrower(t, s, "g"))
		assertNoFault(t, s, "g")
	})
}

// savepoint 0.8.0 gave such a copy the digest of its payload. Other digests must still match.
func TestRules_CopyWithTheDigestOfItsShorterPayload(t *testing.T) {
	t.Parallel()
	eng := memory.New()
	s, err := savepoint.Register(dbtest.Open(t, "old", &savepoint.Options{Engine: eng, Logger: slog.New(slog.DiscardHandler)}), firstDarts)
	require.NoError(t, err)
	marshal := func(v any) []byte { return dbtest.Succeeds[[]byte](t)(codec.Marshal(v)) }
	short := marshal(map[string]any{"Score": 0, "Leg": 0, "Status": ""})
	sum := record.StateSum{Shape: 1, Sum: dbtest.Succeeds[uint64](t)(codec.ContentSum(short))}
	for id, payload := range map[string][]byte{"short": short, "other": marshal(darts{})} {
		dbtest.StoreRecords(t, eng, 1, "darts", id, marshal(darts{}),
			record.Envelope{Name: record.Replaced, Reason: record.Migrated, To: "playing", Payload: payload, State: sum})
		rep, err := s.Verify(t.Context(), id)
		require.NoError(t, err)
		assert.Equal(t, id == "short", rep.OK(), "%s: %v", id, rep.Divergences)
	}
}

// An alley is a game whose later releases have more fields in X.
type (
	alley[X any] struct {
		Lanes map[int]lane
		Extra X
	}
	lane          struct{ Pins, Rolls int }
	rolled[X any] struct{}

	// A processStamp is encoded differently by each process, as with the type IDs of encoding/gob.
	processStamp struct{}
	firstExtra   struct{ Stamp *processStamp }
	secondExtra  struct {
		Stamp *processStamp
		Added int
	}
)

var stampingProcess byte

func (processStamp) MarshalBinary() ([]byte, error) { return []byte{stampingProcess}, nil }
func (*processStamp) UnmarshalBinary([]byte) error  { return nil }

func (rolled[X]) Apply(g *alley[X], _ savepoint.Meta) error {
	g.Lanes = map[int]lane{7: {g.Lanes[7].Pins + 5, g.Lanes[7].Rolls + 1}}
	if extra, ok := any(&g.Extra).(*firstExtra); ok && stampingProcess != 0 {
		extra.Stamp = new(processStamp)
	}
	return nil
}

func alleyKind[X any]() savepoint.Kind[alley[X]] {
	return savepoint.Kind[alley[X]]{Name: "alley", Events: savepoint.Events[alley[X]]{"rolled": rolled[X]{}}, Unrecorded: true, Strategy: savepoint.EventSourced}
}

// exportedAlley returns the export of three rolls and an undo, whose state has lost the given text.
func exportedAlley(t *testing.T, lost string) string {
	path := dartsPath(t)
	dbtest.Use(t, dbtest.FileAt(path), alleyKind[firstExtra](), func(s *savepoint.Store[alley[firstExtra]]) {
		dbtest.AppendAll(t, s, "g", rolled[firstExtra]{}, rolled[firstExtra]{}, rolled[firstExtra]{})
		require.NoError(t, dbtest.Revert(t, s, "g", savepoint.BeforeLast()))
	})
	lines := exportDarts(t, path)
	require.Equal(t, 1, strings.Count(lines, lost), lines)
	return strings.Replace(lines, lost, "", 1)
}

func importAlley(t *testing.T, lines string) dbtest.Place {
	path := dartsPath(t)
	var out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"import", path}, strings.NewReader(lines), &out, &out, cli.Kind(alleyKind[firstExtra]())), &out)
	return dbtest.FileAt(path)
}

func assertSecondRoll[X any](t *testing.T, at dbtest.Place) {
	dbtest.Use(t, at, alleyKind[X](), func(s *savepoint.Store[alley[X]]) {
		st, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		assert.Equal(t, lane{10, 2}, st.Value.Lanes[7])
		dbtest.Verified(t, s, "g")
	})
}

func TestRules_ImportedCopyLacksAFieldUnderAnIntegerKey(t *testing.T) {
	at := importAlley(t, exportedAlley(t, `,"Rolls":2`))
	assertSecondRoll[firstExtra](t, at)
	t.Run("after a change of the schema", func(t *testing.T) { assertSecondRoll[secondExtra](t, at) })
}

func TestRules_ImportedCopyIsEncodedByAnotherProcess(t *testing.T) {
	t.Cleanup(func() { stampingProcess = 0 })
	stampingProcess = 1
	at := importAlley(t, exportedAlley(t, `,"Lanes":{"$numbered":{"7":{"Pins":10,"Rolls":2}}}`))
	stampingProcess = 2
	dbtest.Use(t, at, alleyKind[firstExtra](), func(s *savepoint.Store[alley[firstExtra]]) { dbtest.Verified(t, s, "g") })
}
