package removal_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

const guestName = "ann-smith"

type (
	party   struct{ Guests []string }
	arrived struct{ Guest string }
)

// errorOfArrival, if set, is what Apply returns for the guest, as a faulty release would.
var errorOfArrival error

func (e arrived) Apply(p *party, _ savepoint.Meta) error {
	if e.Guest == guestName && errorOfArrival != nil {
		return errorOfArrival
	}
	p.Guests = append(p.Guests, e.Guest)
	return nil
}

func partyKind() savepoint.Kind[party] {
	return savepoint.Kind[party]{
		Name: "party", Events: savepoint.Events[party]{"arrived": arrived{}}, Unrecorded: true,
		Strategy: savepoint.EventSourced, // Each start replays the events.
		Labels:   func(p *party) []string { return p.Guests },
	}
}

// forgetGuest removes the guest from every field that Redact lets it change.
func forgetGuest(r *savepoint.Record[party]) error {
	r.Actor, r.Because, r.Cause, r.Correlation, r.Key, r.Tags, r.Error = "", "", "", "", "", nil, ""
	switch ev := r.Event.(type) {
	case arrived:
		if ev.Guest == guestName {
			r.Event = arrived{"gone"}
		}
	case *savepoint.Replaced[party]:
		ev.State.Guests[0] = "gone"
	}
	return nil
}

func TestRedact_LeavesNoCopy(t *testing.T) {
	ctx, path := t.Context(), dbtest.NewPath(t)
	o := savepoint.Options{NoCompression: true, Hooks: []savepoint.Hooks{{
		Violations: func(s savepoint.State[savepoint.Doc]) []string { return []string{fmt.Sprint(s.Value, " is too small")} },
	}}}
	s, must := dbtest.OpenKind(t, path, o, partyKind()), dbtest.Must(t)
	named := []savepoint.WriteOption{savepoint.By(guestName), savepoint.Because(guestName), savepoint.Tag(guestName)}
	must(s.Append(ctx, "g", arrived{guestName}, append(named, savepoint.Key(guestName))...))
	must(s.Snapshot(ctx, "g", named...))
	must(s.Append(ctx, "g", arrived{"bob"}))
	must(s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1), Actor: guestName, Reason: guestName}))
	must(s.Mark(ctx, "g", 1, errors.New(guestName)))
	must(s.Append(ctx, "g", arrived{"cyd"}))
	must(s.Update(ctx, "g", func(m *savepoint.Machine[party]) error { return m.RevertTo(dbtest.Undo) }, named...))
	labeled := savepoint.ListOptions{Label: guestName}
	require.Len(t, dbtest.ListIDs(t, s, labeled), 1)

	require.NoError(t, s.Redact(ctx, "g", []uint64{1, 2, 3, 4, 5, 6}, forgetGuest))
	assert.NotContains(t, fmt.Sprint(dbtest.Records(t, s, "g")), guestName)
	assert.Empty(t, dbtest.ListIDs(t, s, labeled))
	var restored []uint64
	for r, err := range s.Recoveries(ctx, "g") {
		require.NoError(t, err)
		restored = append(restored, r.Report.Seq)
	}
	assert.Equal(t, []uint64{1, 4}, restored, "the rest of each report stays")
	require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Redo))
	assert.Equal(t, []string{"gone", "cyd"}, dbtest.Load(t, s, "g").Value.Guests)
	dbtest.Verified(t, s, "g")

	require.NoError(t, s.DB().Close())
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.True(t, bytes.Contains(file, []byte("cyd")), "the file can be searched")
	assert.False(t, bytes.Contains(file, []byte(guestName)))
}

// An error from Apply may quote the state. A recovery stores such errors in its report.
func TestRedact_ErrorsInAReport(t *testing.T) {
	ctx, at := t.Context(), dbtest.Somewhere(t)
	dbtest.Use(t, at, partyKind(), func(s *savepoint.Store[party]) {
		dbtest.AppendAll(t, s, "g", arrived{"bob"}, arrived{guestName})
	})
	errorOfArrival = errors.New(guestName + " is not invited")
	defer func() { errorOfArrival = nil }()
	dbtest.Use(t, at, partyKind(), func(s *savepoint.Store[party]) {
		dbtest.Must(t)(s.Recover(ctx, "g", savepoint.RecoverOptions{Else: []savepoint.Point{savepoint.AtSeq(1)}, Reason: "a bug"}))
		require.Contains(t, dbtest.Records(t, s, "g")[2].Report, guestName)
		require.NoError(t, s.Redact(ctx, "g", []uint64{2, 3}, func(r *savepoint.Record[party]) error {
			if r.Seq == 2 {
				r.Event = arrived{"gone"}
			}
			return nil
		}))
		all := dbtest.Records(t, s, "g")
		assert.NotContains(t, fmt.Sprint(all), guestName)
		assert.Contains(t, all[2].Report, "a bug", "the reason follows Because")
	})
}

// The library remembers why a machine could not be loaded, and that error may quote the state too.
func TestRedact_ErrorOfALoad(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, partyKind(), func(s *savepoint.Store[party]) { dbtest.AppendAll(t, s, "g", arrived{guestName}) })
	errorOfArrival = errors.New(guestName + " is not invited")
	defer func() { errorOfArrival = nil }()
	dbtest.Use(t, at, partyKind(), func(s *savepoint.Store[party]) {
		_, err := s.Load(t.Context(), "g")
		require.ErrorContains(t, err, guestName)
		require.NoError(t, s.Redact(t.Context(), "g", []uint64{1}, forgetGuest))
		assert.Equal(t, []string{"gone"}, dbtest.Load(t, s, "g").Value.Guests)
	})
}

func TestRedact_ReportOfAKeepGame(t *testing.T) {
	ctx, must := t.Context(), dbtest.Must(t)
	s, err := keep.Register(dbtest.Open(t, savepoint.Memory, nil), keep.Kind[party]{Name: "party"})
	require.NoError(t, err)
	p := &party{[]string{"bob"}}
	must(s.Save(ctx, "g", p))
	p.Guests = nil
	must(s.Save(ctx, "g", p))
	must(s.Revert(ctx, "g", p, dbtest.Undo, savepoint.Because(guestName+" asked")))
	require.NoError(t, s.Redact(ctx, "g", func(_ *party, m *savepoint.Meta) error {
		m.Because = "a guest asked"
		return nil
	}))
	last := dbtest.Records(t, s.Machines(), "g")[2]
	assert.Contains(t, last.Report, "a guest asked")
	assert.NotContains(t, last.Report, guestName)
}
