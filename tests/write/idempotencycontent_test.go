//go:build slow

package write_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// bidding is an event whose data has the type T, which changes between releases.
type bidding[T any] struct{ Bid T }

func (bidding[T]) Apply(g *passes, _ savepoint.Meta) error { g.Count++; return nil }

type (
	plainBid   struct{ Count int }
	tauntedBid struct {
		Count int
		Taunt string
	}
	quietBid struct {
		Count int
		Taunt string `msgpack:",omitempty"`
	}
	aliasedBid struct {
		Dice int `msgpack:"Dice,alias:Count"`
	}
	spelledBid struct{ Count string }
)

func bidKind(v savepoint.Version, name string, ev savepoint.Event[passes], m ...savepoint.Migration) savepoint.Kind[passes] {
	return savepoint.Kind[passes]{Name: "dice", Version: v, Events: savepoint.Events[passes]{name: ev}, Unrecorded: true, Migrations: m}
}

func TestKey_AfterRelease(t *testing.T) {
	type event = savepoint.Event[passes]
	v1, v11, v2 := savepoint.V(1, 0, 0), savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)
	rename := savepoint.Migration{From: v1, To: v2, Event: "raised", Rename: "bid"}
	setting := func(field string, value any) savepoint.Migration {
		m := rename
		m.Up = func(d savepoint.Doc) (savepoint.Doc, error) { d["Bid"].(map[string]any)[field] = value; return d, nil }
		return m
	}
	plain := func(n int) event { return bidding[plainBid]{plainBid{n}} }
	taunted := func(n int, taunt string) event { return bidding[tauntedBid]{tauntedBid{n, taunt}} }
	quiet := func(n int, taunt string) event { return bidding[quietBid]{quietBid{n, taunt}} }
	aliased := func(n int) event { return bidding[aliasedBid]{aliasedBid{n}} }
	spelled := func(n string) event { return bidding[spelledBid]{spelledBid{n}} }

	for name, c := range map[string]struct {
		kind        savepoint.Kind[passes]
		same, other []event // than plain(3)
		needsRecord bool
	}{
		"added field":               {kind: bidKind(v11, "raised", taunted(0, "")), same: []event{taunted(3, ""), taunted(3, "ha")}, other: []event{taunted(4, ""), taunted(0, "")}},
		"added in the same version": {kind: bidKind(v1, "raised", taunted(0, "")), same: []event{taunted(3, ""), taunted(3, "ha")}, other: []event{taunted(4, "")}},
		"added, omitempty":          {kind: bidKind(v11, "raised", quiet(0, "")), same: []event{quiet(3, ""), quiet(3, "ha")}, other: []event{quiet(4, "")}},
		"same version, omitempty":   {kind: bidKind(v1, "raised", quiet(0, "")), same: []event{quiet(3, "")}, other: []event{quiet(3, "ha")}},
		"renamed field":             {kind: bidKind(v1, "raised", aliased(0)), same: []event{aliased(3)}, other: []event{aliased(4)}},
		"renamed event":             {kind: bidKind(v2, "bid", plain(0), rename), same: []event{plain(3)}, other: []event{plain(4)}},
		"renamed and added":         {kind: bidKind(v2, "bid", taunted(0, ""), rename), same: []event{taunted(3, "ha")}, other: []event{taunted(4, "")}},
		"added by a migration":      {kind: bidKind(v2, "bid", taunted(0, ""), setting("Taunt", "hm")), same: []event{taunted(3, "hm")}, other: []event{taunted(3, "ha"), taunted(4, "hm")}},
		"converted":                 {kind: bidKind(v2, "bid", spelled(""), setting("Count", "three")), same: []event{spelled("three")}, other: []event{spelled("four")}, needsRecord: true},
	} {
		for _, record := range []string{"stored", "compacted", "never stored"} {
			t.Run(name+"/"+record, func(t *testing.T) {
				at, o := dbtest.Somewhere(t), savepoint.Options{}
				if record == "never stored" {
					o.Strategy = savepoint.SnapshotOnly
				}
				send := func(s passStore, ev event, actor string) (savepoint.Head, error) {
					return s.Append(t.Context(), "g", ev, savepoint.By(actor), savepoint.Key("1"))
				}
				dbtest.UseWith(t, at, o, bidKind(v1, "raised", plain(0)), func(s passStore) {
					dbtest.Must(t)(send(s, plain(3), "ann"))
					if record == "compacted" {
						dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(1)))
					}
				})
				for range 2 { // before and after the new release's first write
					dbtest.UseWith(t, at, o, c.kind, func(s passStore) {
						for _, ev := range c.same {
							head, err := send(s, ev, "ann")
							if c.needsRecord && record != "stored" {
								dbtest.AssertError(t, err, savepoint.ErrKeyReused, "no longer stored")
								continue
							}
							require.NoError(t, err, "%v", ev)
							assert.True(t, head.Repeated)
							assert.EqualValues(t, 1, head.Seq)
							_, err = send(s, ev, "bob")
							dbtest.AssertError(t, err, savepoint.ErrKeyReused, "include the player")
						}
						for _, ev := range c.other {
							_, err := send(s, ev, "ann")
							assert.ErrorIs(t, err, savepoint.ErrKeyReused, "%v", ev)
						}
						dbtest.AppendAll(t, s, "g", c.other[0])
					})
				}
			})
		}
	}
}

// A field counts if both writes have it, even if it was added once, or if it is redacted later.
func TestKey_AddedFieldIsCompared(t *testing.T) {
	at, v1 := dbtest.Somewhere(t), savepoint.V(1, 0, 0)
	dbtest.Use(t, at, bidKind(v1, "raised", bidding[plainBid]{}), func(s passStore) { dbtest.AppendAll(t, s, "old", bidding[plainBid]{}) })
	dbtest.Use(t, at, bidKind(v1, "raised", bidding[tauntedBid]{}), func(s passStore) {
		send := func(taunt string) error {
			_, err := s.Append(t.Context(), "g", bidding[tauntedBid]{tauntedBid{3, taunt}}, savepoint.Key("1"))
			return err
		}
		require.NoError(t, send("ha"))
		assert.ErrorIs(t, send(""), savepoint.ErrKeyReused)
		require.NoError(t, s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[passes]) error {
			r.Event = bidding[tauntedBid]{tauntedBid{Count: 3}}
			return nil
		}))
		assert.ErrorIs(t, send("ho"), savepoint.ErrKeyReused)
	})
}

func TestKey_AfterRollback(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, bidKind(savepoint.V(1, 1, 0), "raised", bidding[tauntedBid]{}), func(s passStore) {
		dbtest.Must(t)(s.Append(t.Context(), "g", bidding[tauntedBid]{tauntedBid{3, "ha"}}, savepoint.Key("1")))
	})
	dbtest.UseWith(t, at, savepoint.Options{AcceptLossOf: []string{"dice:raised.Bid.Taunt"}}, bidKind(savepoint.V(1, 0, 0), "raised", bidding[plainBid]{}), func(s passStore) {
		head, err := s.Append(t.Context(), "g", bidding[plainBid]{plainBid{3}}, savepoint.Key("1"))
		require.NoError(t, err)
		assert.True(t, head.Repeated)
		_, err = s.Append(t.Context(), "g", bidding[plainBid]{plainBid{4}}, savepoint.Key("1"))
		assert.ErrorIs(t, err, savepoint.ErrKeyReused)
	})
}

func TestKey_SaveAfterRelease(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		at := dbtest.Somewhere(t)
		dbtest.Use(t, at, savepoint.Kind[plainBid]{Name: "bid", Strategy: strategy}, func(s *savepoint.Store[plainBid]) {
			dbtest.Must(t)(s.Save(t.Context(), "g", plainBid{3}, savepoint.Key("1")))
		})
		dbtest.Use(t, at, savepoint.Kind[tauntedBid]{Name: "bid", Strategy: strategy, Version: savepoint.V(1, 1, 0)}, func(s *savepoint.Store[tauntedBid]) {
			head, err := s.Save(t.Context(), "g", tauntedBid{Count: 3}, savepoint.Key("1"))
			require.NoError(t, err, strategy)
			assert.True(t, head.Repeated)
			_, err = s.Save(t.Context(), "g", tauntedBid{Count: 4}, savepoint.Key("1"))
			assert.ErrorIs(t, err, savepoint.ErrKeyReused, strategy)
		})
	}
}

// A field that is omitted when empty leaves no trace in the first write. It still counts if the
// release that made that write had it.
func TestKey_OmittedFieldIsCompared(t *testing.T) {
	type longBid struct {
		Count int
		Taunt string `msgpack:",omitempty"`
		Rules int
	}
	v1, v11 := savepoint.V(1, 0, 0), savepoint.V(1, 1, 0)
	for name, c := range map[string]struct {
		version     savepoint.Version
		same, other savepoint.Event[passes]
	}{
		"new version":   {v11, bidding[quietBid]{quietBid{3, ""}}, bidding[quietBid]{quietBid{3, "ha"}}},
		"another field": {v1, bidding[longBid]{longBid{3, "", 2}}, bidding[longBid]{longBid{3, "ha", 2}}},
		"both":          {v11, bidding[longBid]{longBid{3, "", 2}}, bidding[longBid]{longBid{3, "ha", 2}}},
	} {
		t.Run(name, func(t *testing.T) {
			at := dbtest.Somewhere(t)
			dbtest.Use(t, at, bidKind(v1, "raised", bidding[plainBid]{}), func(s passStore) { dbtest.AppendAll(t, s, "old", bidding[plainBid]{}) })
			dbtest.Use(t, at, bidKind(v1, "raised", bidding[quietBid]{}), func(s passStore) {
				dbtest.Must(t)(s.Append(t.Context(), "g", bidding[quietBid]{quietBid{Count: 3}}, savepoint.Key("1")))
			})
			dbtest.Use(t, at, bidKind(c.version, "raised", c.same), func(s passStore) {
				head, err := s.Append(t.Context(), "g", c.same, savepoint.Key("1"))
				require.NoError(t, err)
				assert.True(t, head.Repeated)
				_, err = s.Append(t.Context(), "g", c.other, savepoint.Key("1"))
				assert.ErrorIs(t, err, savepoint.ErrKeyReused)
			})
		})
	}
}

// TestKey_OtherEventWithEqualFields checks that the event's name is part of a write's content.
func TestKey_OtherEventWithEqualFields(t *testing.T) {
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, blitzKind(1))
	_, err := s.Append(t.Context(), "g", blitzChat{}, savepoint.Key("k"))
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "g", blitzMove{}, savepoint.Key("k"))
	assert.ErrorIs(t, err, savepoint.ErrKeyReused)
}
