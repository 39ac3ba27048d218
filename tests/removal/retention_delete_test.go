package removal_test

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestMachine_Delete_LikeSingleWrites makes random writes, including deletions. One machine
// receives several per Update, and another receives each in a separate call. Both must have the
// same log, and the same state after each Update and after reopening.
func TestMachine_Delete_LikeSingleWrites(t *testing.T) {
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(long.Seed(t), uint64(st)))
			at, k := dbtest.Somewhere(t), tally.Kind("tally", st, tally.NoPolicy)
			same := func(s *savepoint.Store[tally.State]) {
				t.Helper()
				if st == savepoint.SnapshotOnly {
					require.Equal(t, stateOf(t, s, "single"), stateOf(t, s, "together"))
					return
				}
				require.Equal(t, logOf(t, s, "single"), logOf(t, s, "together"))
				require.Equal(t, stateOf(t, s, "single"), stateOf(t, s, "together"))
			}
			exists := false
			for range 3 {
				dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
					for range long.Pick(8, 25) {
						var ops []string
						there := exists
						for range 1 + rng.IntN(4) {
							op := []string{"append", "save", "delete", "delete"}[rng.IntN(4)]
							if op == "delete" && !there {
								op = "append"
							}
							there = op != "delete"
							ops = append(ops, op)
						}
						exists = there
						for i, op := range ops {
							var err error
							switch op {
							case "append":
								_, err = s.Append(t.Context(), "single", tally.Added{N: int64(i)})
							case "save":
								_, err = s.Save(t.Context(), "single", tally.State{Phase: "any", Count: i})
							case "delete":
								_, err = s.Delete(t.Context(), "single")
							}
							require.NoError(t, err)
						}
						write := func(m *savepoint.Machine[tally.State]) (err error) {
							for i, op := range ops {
								switch {
								case op == "append":
									err = m.Append(tally.Added{N: int64(i)})
								case op == "save":
									err = m.Save(tally.State{Phase: "any", Count: i})
								default:
									err = m.Delete()
									assert.True(t, m.Head().Deleted)
									assert.Equal(t, &tally.State{Phase: "any"}, m.State(), "the next event starts from New")
								}
								require.NoError(t, err, op)
							}
							return nil
						}
						var err error
						if rng.IntN(2) == 0 {
							_, err = s.Update(t.Context(), "together", write)
						} else {
							ack := s.GoUpdate(t.Context(), "together", write)
							require.NoError(t, s.DB().Flush(t.Context()))
							err = ack.Err()
						}
						require.NoError(t, err)
						same(s)
					}
				})
				dbtest.Use(t, at, k, same)
			}
		})
	}
}

// stateOf formats the latest state and the head fields that a write determines, or returns
// "deleted".
func stateOf(t *testing.T, s *savepoint.Store[tally.State], id string) string {
	st, err := s.Load(t.Context(), id)
	if err != nil {
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		return "deleted"
	}
	st.Value.By = "" // contains the time
	return fmt.Sprint(st.Seq, st.Phase, st.Revision, st.Value)
}

// logOf returns a summary of a machine's records.
func logOf(t *testing.T, s *savepoint.Store[tally.State], id string) (log []string) {
	for _, r := range dbtest.Records(t, s, id) {
		log = append(log, fmt.Sprint(r.Seq, r.Name, r.From, r.To, r.Event))
	}
	return log
}

// TestMachine_Delete_Errors deletes a machine that does not exist. Nothing in the Update is stored,
// whatever its callback returns.
func TestMachine_Delete_Errors(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		s, err := savepoint.Register(db, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		require.NoError(t, err)
		tally.Add(t, s, "g", 1)
		var kept *savepoint.Machine[tally.State]
		_, err = s.Update(t.Context(), "nobody", func(m *savepoint.Machine[tally.State]) error { kept = m; _ = m.Delete(); return nil })
		dbtest.AssertError(t, err, savepoint.ErrNotFound, `"nobody"`)
		assert.NotErrorIs(t, err, savepoint.ErrDeleted)
		assert.ErrorContains(t, kept.Delete(), "after its callback")
		_, err = s.Update(t.Context(), "g", func(m *savepoint.Machine[tally.State]) error {
			require.NoError(t, m.Delete())
			_ = m.Delete()
			return nil
		})
		dbtest.AssertError(t, err, savepoint.ErrDeleted, `"g"`)
		err = db.Update(t.Context(), func(tx *savepoint.Tx) error {
			for _, id := range []string{"g", "nobody"} {
				m, err := s.In(tx, id)
				require.NoError(t, err)
				_ = m.Delete()
			}
			return nil
		})
		dbtest.AssertError(t, err, savepoint.ErrNotFound, `"nobody"`)
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		assert.EqualValues(t, 1, st.Seq)
	})
}

// TestMachine_Delete_Key retries an Update that deleted a machine, as a client does after a lost
// response. The retry returns the first result, and does not delete the recreated machine.
func TestMachine_Delete_Key(t *testing.T) {
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			at, k := dbtest.Somewhere(t), tally.Kind("tally", st, tally.NoPolicy)
			leave := func(s *savepoint.Store[tally.State]) savepoint.Head {
				h, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[tally.State]) error {
					if err := m.Append(tally.Added{N: 1}); err != nil {
						return err
					}
					return m.Delete()
				}, savepoint.Key("leave"))
				require.NoError(t, err)
				return h
			}
			dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
				tally.Add(t, s, "g", 1)
				assert.True(t, leave(s).Deleted)
				assert.True(t, leave(s).Repeated)
			})
			dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
				assert.True(t, leave(s).Repeated, "after opening again")
				tally.Add(t, s, "g", 1)
				assert.True(t, leave(s).Repeated, "in a new life")
			})
			dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
				assert.True(t, leave(s).Repeated)
				st, err := s.Load(t.Context(), "g")
				require.NoError(t, err)
				assert.Equal(t, 1, st.Value.Count)
			})
		})
	}
}

const roomsFile = "SAVEPOINT_TEST_ROOMS"

// moveRoom atomically opens a room and lists it in the lobby, or atomically closes and unlists it.
func moveRoom(ctx context.Context, s *savepoint.Store[tally.State], room string, open bool) error {
	return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
		lobby, err := s.In(tx, "lobby")
		if err != nil {
			return err
		}
		r, err := s.In(tx, room)
		if err != nil {
			return err
		}
		if err := lobby.Append(&tally.Turned{To: "any", More: map[string]int64{room: map[bool]int64{true: 1}[open]}}); err != nil {
			return err
		}
		if open {
			return r.Append(tally.Added{N: 1})
		}
		return r.Delete()
	})
}

// TestMachine_Delete_Child is the process that TestMachine_Delete_Killed kills.
func TestMachine_Delete_Child(t *testing.T) {
	path := os.Getenv(roomsFile)
	if path == "" {
		t.Skip("run by TestMachine_Delete_Killed")
	}
	s, err := savepoint.Register(dbtest.Open(t, path, &savepoint.Options{LockTimeout: 10 * time.Second}), tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
	require.NoError(t, err)
	for i := 0; ; i++ {
		if i == 6 {
			fmt.Println("rooms were opened and closed")
		}
		room := fmt.Sprint("room", i%3)
		_, err := s.Load(t.Context(), room)
		require.NoError(t, moveRoom(t.Context(), s, room, err != nil))
	}
}

// TestMachine_Delete_Killed kills a server that opens and closes rooms. The lobby must list exactly
// the rooms that exist.
func TestMachine_Delete_Killed(t *testing.T) {
	t.Parallel()
	path, closed := filepath.Join(t.TempDir(), "rooms.db"), 0
	rng := rand.New(rand.NewPCG(long.Seed(t), 0))
	for range long.N(t, 3, 100) {
		child := exec.Command(os.Args[0], "-test.run=^TestMachine_Delete_Child$")
		child.Env = append(os.Environ(), roomsFile+"="+path)
		out, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		_, err = bufio.NewReader(out).ReadString('\n')
		require.NoError(t, err)
		time.Sleep(time.Duration(rng.IntN(40_000)) * time.Microsecond)
		require.NoError(t, child.Process.Kill())
		_ = child.Wait()

		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		s, err := savepoint.Register(db, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		require.NoError(t, err)
		lobby, err := s.Load(t.Context(), "lobby")
		require.NoError(t, err)
		for room, open := range lobby.Value.Slots {
			_, err := s.Load(t.Context(), room)
			if open == 0 {
				closed++
				assert.ErrorIs(t, err, savepoint.ErrDeleted, room)
			} else {
				assert.NoError(t, err, room)
			}
		}
		require.NoError(t, db.Close())
	}
	t.Log(closed, "closed rooms were seen")
}

// A Save after a Delete is validated like the first write of a new machine.
func TestDelete_SaveStartsFromNew(t *testing.T) {
	ctx, kind := t.Context(), hoard.Kind()
	kind.Legal = map[string][]string{"open": {}, "over": {}}
	path := dbtest.NewPath(t)
	dbtest.WithKind(t, path, savepoint.Options{}, hoard.Kind(), func(s hoard.With) {
		for _, id := range []string{"a", "b", "c"} {
			dbtest.Must(t)(s.Append(ctx, id, hoard.Dug{N: hoard.Full}))
		}
	})
	dbtest.WithKind(t, path, savepoint.Options{}, kind, func(s hoard.With) {
		dbtest.Must(t)(s.Delete(ctx, "a"))
		dbtest.Must(t)(s.Save(ctx, "a", hoard.State{Gold: 1}))
		dbtest.Must(t)(s.Update(ctx, "b", func(m *savepoint.Machine[hoard.State]) error {
			require.NoError(t, m.Delete())
			return m.Save(hoard.State{Gold: 1})
		}))
		dbtest.Must(t)(s.Delete(ctx, "c"))
		_, err := s.Save(ctx, "c", hoard.State{Gold: hoard.Full})
		dbtest.AssertError(t, err, savepoint.ErrIllegal, `"open" to "over"`)
		_, err = s.Load(ctx, "c")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
	})
}
