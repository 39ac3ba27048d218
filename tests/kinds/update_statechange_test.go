package kinds_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// storageModes returns k in each of the forms that treat the live state differently.
func storageModes[S any](k savepoint.Kind[S]) map[string]savepoint.Kind[S] {
	recorded, unrecorded, snapshots := k, k, k
	recorded.Recorded = true
	unrecorded.Unrecorded = true
	snapshots.Strategy = savepoint.SnapshotOnly
	return map[string]savepoint.Kind[S]{"recorded": recorded, "unrecorded": unrecorded, "SnapshotOnly": snapshots}
}

type (
	bazaar struct {
		Sales  int
		Trader *struct{ Coins int }
		Wares  []byte
	}
	waresSold   struct{}
	bazaarOwner = savepoint.Machine[bazaar]
)

func (waresSold) Apply(b *bazaar, _ savepoint.Meta) error {
	b.Sales++
	b.Trader.Coins++
	return nil
}

func bazaarKind(size int) savepoint.Kind[bazaar] {
	return savepoint.Kind[bazaar]{Name: "bazaar", Events: savepoint.Events[bazaar]{"sold": waresSold{}},
		New: func() bazaar { return bazaar{Trader: new(struct{ Coins int }), Wares: make([]byte, size)} }}
}

// bazaarMistakes are callbacks that change the trader outside an event. They ignore all errors.
var bazaarMistakes = map[string]func(m *bazaarOwner){
	"alone":           func(m *bazaarOwner) { m.State().Trader.Coins-- },
	"before an event": func(m *bazaarOwner) { m.State().Trader.Coins--; m.Append(waresSold{}) },
	"after an event":  func(m *bazaarOwner) { m.Append(waresSold{}); m.State().Trader.Coins-- },
	"through an old pointer": func(m *bazaarOwner) {
		trader := m.State().Trader
		m.Append(waresSold{})
		m.Append(waresSold{})
		trader.Coins--
	},
	"after a Save":    func(m *bazaarOwner) { m.Save(*m.State()); m.State().Trader.Coins-- },
	"before a Delete": func(m *bazaarOwner) { m.State().Trader.Coins--; m.Delete() },
	"after a Delete":  func(m *bazaarOwner) { m.Delete(); m.State().Trader.Coins--; m.Append(waresSold{}) },
	"before an undo":  func(m *bazaarOwner) { m.State().Trader.Coins--; m.RevertTo(savepoint.BeforeLast()) },
}

func TestUpdate_ChangeOutsideAnEventFails(t *testing.T) {
	ctx := t.Context()
	for _, size := range []int{10, 40_000} {
		for mode, k := range storageModes(bazaarKind(size)) {
			t.Run(fmt.Sprint(mode, " ", size), func(t *testing.T) {
				s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
				for range 50 {
					s.GoUpdate(ctx, "g", func(m *bazaarOwner) error { m.State(); return m.Append(waresSold{}) })
				}
				want := dbtest.Load(t, s, "g")
				unchanged := func(name string) {
					require.NoError(t, s.View(ctx, "g", func(st *savepoint.State[bazaar]) error {
						assert.Equal(t, want.Seq, st.Seq, name)
						assert.Equal(t, want.Value.Trader, st.Value.Trader, name)
						return nil
					}))
				}
				for name, mistake := range bazaarMistakes {
					callback := func(m *bazaarOwner) error { mistake(m); return nil }
					_, update := s.Update(ctx, "g", callback)
					_, async := s.GoUpdate(ctx, "g", callback).Wait(ctx)
					across := s.DB().Update(ctx, func(tx *savepoint.Tx) error {
						m, err := s.In(tx, "g")
						require.NoError(t, err)
						return callback(m)
					})
					for _, err := range []error{update, async, across} {
						require.Error(t, err, name)
						dbtest.AssertError(t, err, savepoint.ErrBadEvent, "Trader outside an event", "Apply")
					}
					unchanged(name)
				}
				giveUp := errors.New("no sale")
				_, err := s.Update(ctx, "g", func(m *bazaarOwner) error { m.State().Trader.Coins--; return giveUp })
				require.ErrorIs(t, err, giveUp)
				unchanged("before an error")
			})
		}
	}
}

// A callback may save the state that it has changed, and is not blamed for other functions.
func TestUpdate_WithoutALostChangeSucceeds(t *testing.T) {
	ctx := t.Context()
	for mode, k := range storageModes(bazaarKind(10)) {
		t.Run(mode, func(t *testing.T) {
			if mode != "unrecorded" {
				k.Phase = func(b *bazaar) string { b.Wares[0]++; return "open" }
			}
			s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
			dbtest.AppendAll[bazaar](t, s, "g", waresSold{})
			require.NoError(t, s.View(ctx, "g", func(st *savepoint.State[bazaar]) error {
				st.Value.Wares[1]++
				return nil
			}))
			_, err := s.Update(ctx, "g", func(m *bazaarOwner) error {
				require.NoError(t, errors.Join(m.Append(waresSold{}), m.Append(waresSold{})))
				m.State().Trader.Coins += 10
				return errors.Join(m.Save(*m.State()), m.Append(waresSold{}))
			})
			require.NoError(t, err)
			require.NoError(t, s.View(ctx, "g", func(st *savepoint.State[bazaar]) error {
				st.Value.Wares[1]++
				return nil
			}))
			_, err = s.Update(ctx, "g", func(m *bazaarOwner) error {
				m.State()
				return errors.Join(m.Append(waresSold{}), m.Append(waresSold{}))
			})
			require.NoError(t, err)
			assert.Equal(t, 16, dbtest.Load(t, s, "g").Value.Trader.Coins)
		})
	}
}

func TestUpdate_PointersFollowTheEvents(t *testing.T) {
	for mode, k := range storageModes(bazaarKind(10)) {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
		_, err := s.Update(t.Context(), "g", func(m *bazaarOwner) error {
			trader := m.State().Trader
			for i := range 3 {
				require.NoError(t, m.Append(waresSold{}))
				assert.Equal(t, i+1, trader.Coins, mode)
			}
			return nil
		})
		require.NoError(t, err)
	}
}
