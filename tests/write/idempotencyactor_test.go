//go:build slow

package write_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type passes struct{ Count int }

type turnPassed struct{}

func (turnPassed) Apply(g *passes, _ savepoint.Meta) error { g.Count++; return nil }

func passKind(strategy savepoint.Strategy) savepoint.Kind[passes] {
	return savepoint.Kind[passes]{Name: "passes", Strategy: strategy, Events: savepoint.Events[passes]{"passed": turnPassed{}}, Unrecorded: true}
}

type passStore = *savepoint.Store[passes]

// keyedWrite writes to the machine id with the key "1".
type keyedWrite func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error

// updateAs returns an Update that appends a record for each of the actors. "caller" stands for the
// actor of the Update, and must come first.
func updateAs(actors ...string) keyedWrite {
	return func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		_, err := s.Update(ctx, id, func(m *savepoint.Machine[passes]) error {
			for _, actor := range actors {
				if actor != "caller" {
					_ = m.With(savepoint.By(actor)) // An error fails the Update.
				}
				_ = m.Append(turnPassed{})
			}
			return nil
		}, by, savepoint.Key("1"))
		return err
	}
}

func passInTx(ctx context.Context, s passStore, id string, ofUpdate, ofIn savepoint.WriteOption) error {
	return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
		m, err := s.In(tx, id, ofIn)
		if err != nil {
			return err
		}
		return m.Append(turnPassed{})
	}, ofUpdate, savepoint.Key("1"))
}

var keyedWrites = map[string]keyedWrite{
	"append": func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		_, err := s.Append(ctx, id, turnPassed{}, by, savepoint.Key("1"))
		return err
	},
	"save": func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		_, err := s.Save(ctx, id, passes{7}, by, savepoint.Key("1"))
		return err
	},
	"update":                  updateAs("caller"),
	"update, then the dealer": updateAs("caller", "dealer"),
	"update, then nobody":     updateAs("caller", ""),
	"update, only the dealer": updateAs("dealer"),
	"transaction": func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		return passInTx(ctx, s, id, by, nil)
	},
	"transaction, actor of In": func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		return passInTx(ctx, s, id, nil, by)
	},
	"transaction, dealer in In": func(ctx context.Context, s passStore, id string, by savepoint.WriteOption) error {
		return passInTx(ctx, s, id, by, savepoint.By("dealer"))
	},
}

// checkOwnedByAnn checks that each of keyedWrites is a repeat for Ann and for a write without an
// actor, and an error for Bob.
func checkOwnedByAnn(t *testing.T, s passStore, when string) {
	t.Helper()
	for id, write := range keyedWrites {
		before := dbtest.Load(t, s, id).Seq
		err := write(t.Context(), s, id, savepoint.By("bob"))
		require.ErrorIs(t, err, savepoint.ErrKeyReused, "%s, %s", id, when)
		assert.ErrorContains(t, err, "include the player in the key")
		assert.NoError(t, write(t.Context(), s, id, savepoint.By("ann")), "%s, %s", id, when)
		if id != "transaction, dealer in In" { // That would be the dealer's write.
			assert.NoError(t, write(t.Context(), s, id, nil), "%s, %s", id, when)
		}
		assert.Equal(t, before, dbtest.Load(t, s, id).Seq, "%s, %s", id, when)
	}
}

func writeAsAnn(t *testing.T, s passStore) {
	t.Helper()
	for id, write := range keyedWrites {
		require.NoError(t, write(t.Context(), s, id, savepoint.By("ann")), id)
	}
}

func TestKey_OfAnotherActor(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			long.Sample(t, strategy == savepoint.Hybrid)
			dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
				k := passKind(strategy)
				k.Snapshot.OnClose = savepoint.Off
				dbtest.Use(t, at, k, func(s passStore) {
					writeAsAnn(t, s)
					checkOwnedByAnn(t, s, "in memory")
				})
				dbtest.Use(t, at, k, func(s passStore) {
					checkOwnedByAnn(t, s, "after a restart")
					for id := range keyedWrites {
						if strategy != savepoint.SnapshotOnly {
							dbtest.Must(t)(s.Compact(t.Context(), id, savepoint.AtSeq(dbtest.Load(t, s, id).Seq)))
						}
					}
				})
				dbtest.Use(t, at, k, func(s passStore) { checkOwnedByAnn(t, s, "after a compaction") })
			})
		})
	}
}

func TestKey_OfAnotherActor_Imported(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		path, k := dbtest.NewPath(t), passKind(strategy)
		dbtest.Use(t, dbtest.FileAt(path), k, func(s passStore) { writeAsAnn(t, s) })
		dbtest.Use(t, dbtest.FileAt(dbtest.Reimport(t, path, k)), k, func(s passStore) { checkOwnedByAnn(t, s, strategy.String()) })
	}
}

// Under SnapshotOnly, Go does not store its write until the next snapshot.
func TestKey_OfAnotherActor_NotDurable(t *testing.T) {
	dbtest.Use(t, dbtest.Somewhere(t), passKind(savepoint.SnapshotOnly), func(s passStore) {
		first := s.Go(t.Context(), "g", turnPassed{}, savepoint.By("ann"), savepoint.Key("1"))
		_, err := s.Append(t.Context(), "g", turnPassed{}, savepoint.By("bob"), savepoint.Key("1"))
		assert.ErrorIs(t, err, savepoint.ErrKeyReused)
		select {
		case <-first.Done():
			t.Error("the first write was already durable")
		default:
		}
	})
}

func TestKey_OfAnotherActor_Delete(t *testing.T) {
	dbtest.Use(t, dbtest.Somewhere(t), passKind(savepoint.Hybrid), func(s passStore) {
		dbtest.AppendAll(t, s, "g", turnPassed{})
		dbtest.Must(t)(s.Delete(t.Context(), "g", savepoint.By("ann"), savepoint.Key("1")))
		_, err := s.Delete(t.Context(), "g", savepoint.By("bob"), savepoint.Key("1"))
		assert.ErrorIs(t, err, savepoint.ErrKeyReused)
	})
}

func TestKey_OfAnotherActor_Keep(t *testing.T) {
	games, err := keep.Register(dbtest.Open(t, savepoint.Memory, nil), keep.Kind[passes]{Name: "passes"})
	require.NoError(t, err)
	game := &passes{1}
	dbtest.Must(t)(games.Save(t.Context(), "g", game, savepoint.By("ann"), savepoint.Key("1")))
	game.Count++
	_, err = games.Save(t.Context(), "g", game, savepoint.By("bob"), savepoint.Key("1"))
	assert.ErrorIs(t, err, savepoint.ErrKeyReused)
}

// A key whose first write named no actor, or whose actor was redacted, belongs to nobody.
func TestKey_WithoutActor(t *testing.T) {
	at, k := dbtest.Somewhere(t), passKind(savepoint.Hybrid)
	check := func(s passStore) {
		for id, write := range keyedWrites {
			for _, actor := range []string{"ann", "bob"} {
				before := dbtest.Load(t, s, id).Seq
				assert.NoError(t, write(t.Context(), s, id, savepoint.By(actor)), "%s by %s", id, actor)
				assert.Equal(t, before, dbtest.Load(t, s, id).Seq, id)
			}
		}
	}
	dbtest.Use(t, at, k, func(s passStore) {
		writeAsAnn(t, s)
		for id := range keyedWrites {
			dbtest.Must(t)(s.Snapshot(t.Context(), id))
			var seqs []uint64
			for _, r := range dbtest.Records(t, s, id) {
				seqs = append(seqs, r.Seq)
			}
			for _, keys := range []map[string]string{{"1": "replaced"}, {"replaced": "1"}} { // An unchanged key would be cleared.
				require.NoError(t, s.Redact(t.Context(), id, seqs, func(r *savepoint.Record[passes]) error { r.Actor, r.Key = "", keys[r.Key]; return nil }))
			}
		}
		check(s)
	})
	dbtest.Use(t, at, k, func(s passStore) {
		check(s)
		require.NoError(t, keyedWrites["append"](t.Context(), s, "anonymous", nil))
		assert.True(t, dbtest.Succeeds[savepoint.Head](t)(s.Append(t.Context(), "anonymous", turnPassed{}, savepoint.By("bob"), savepoint.Key("1"))).Repeated)
	})
}

// Earlier releases stored only the actors of a write's records, as this one does for an Update
// without an actor. The player's record usually comes first, and those of a dealer after it.
func TestKey_BelongsToTheFirstActor(t *testing.T) {
	at, k := dbtest.Somewhere(t), passKind(savepoint.EventSourced)
	check := func(s passStore) {
		retry := updateAs("caller", "dealer")
		assert.NoError(t, retry(t.Context(), s, "g", savepoint.By("ann")))
		assert.ErrorIs(t, retry(t.Context(), s, "g", savepoint.By("bob")), savepoint.ErrKeyReused)
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g").Seq)
	}
	dbtest.Use(t, at, k, func(s passStore) {
		require.NoError(t, updateAs("ann", "dealer")(t.Context(), s, "g", nil))
		check(s)
	})
	dbtest.Use(t, at, k, check)
}
