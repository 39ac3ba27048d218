package room_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/room"
)

// Some limits are checked only when the callback of the write has returned.
func TestTick_InputThatExceedsALimitHarmsNobodyElse(t *testing.T) {
	k := raceKind
	k.Labels = func(r *race) []string { return r.Inputs }
	s := onFile(t, filepath.Join(t.TempDir(), "races.db"), savepoint.Options{}, k)
	require.NoError(t, s.Start(t.Context(), "m", begun{endless}))
	require.NoError(t, s.Send("m", "ann", "a"))
	require.NoError(t, s.Send("m", "bob", strings.Repeat("x", 1000)))
	s.follow("m", 3)
	assert.Zero(t, s.log.count("a match has"))
	assert.Equal(t, []string{"ann:a"}, s.stored("m").Inputs)
}

// Under SnapshotOnly, a write by Go stays in memory until something needs it to be stored.
func TestMatch_EndedByAWriteThatIsNotStoredYet(t *testing.T) {
	k := raceKind
	k.Strategy, k.Snapshot = savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Every: time.Hour}
	s := onFile(t, filepath.Join(t.TempDir(), "races.db"), savepoint.Options{}, k)
	for id, end := range map[string]savepoint.Event[race]{"over": begun{0}, "closed": closed{}} {
		require.NoError(t, s.Start(t.Context(), id, begun{endless}))
		s.follow(id, 2)
		ack := s.races.Go(t.Context(), id, end)
		assert.Contains(t, s.follow(id, -1), "true")
		for head, err := range s.races.List(t.Context(), savepoint.ListOptions{}) {
			require.NoError(t, err)
			require.Equal(t, "closed", head.Phase, "a result is stored before it is shown")
		}
		assert.NoError(t, ack.Err())
	}
}

func TestFrames_ResultIsBuiltOnceForEachViewer(t *testing.T) {
	built := make(chan string, 100)
	scenario(t, func(s *server) {
		s.start("m", 1)
		var screens []*screen
		for range 10 {
			screens = append(screens, s.watch("m", "", 0))
		}
		broken := s.watch("m", "broken", 0)
		s.play(1)
		assert.Len(s, built, 2)
		for _, c := range screens {
			assert.Equal(s, &screen{frames: []string{"result"}, ended: true}, c)
		}
		assert.ErrorAs(s, broken.err, new(*savepoint.PanicError))
		assert.Zero(s, s.log.count("room:"), "a match that is paid cannot stop")
	}, func(_ *server, g *room.Game[race, string]) {
		g.Frame = func(_ *race, viewer string) ([]byte, error) {
			if built <- viewer; viewer == "broken" {
				panic("a bug")
			}
			return []byte("result"), nil
		}
	})
}

func TestFrames_ShowAStoppedMatchThatHasEndedSince(t *testing.T) {
	scenario(t, func(s *server) {
		for _, id := range []string{"closed", "purged"} {
			s.start(id, 10)
			require.NoError(s, s.Send(id, "ann", "panic"))
		}
		s.play(2)
		require.Equal(s, room.ErrStopped, s.watch("closed", "", 0).err)
		_, err := s.races.Append(s.Context(), "closed", closed{})
		require.NoError(s, err)
		require.NoError(s, s.races.Purge(s.Context(), "purged"))

		assert.Equal(s, &screen{frames: []string{"0  true"}, ended: true}, s.watch("closed", "", 0))
		assert.ErrorIs(s, s.watch("purged", "", 0).err, savepoint.ErrNotFound)
		assert.ErrorIs(s, s.Send("closed", "ann", "a"), savepoint.ErrNotFound)
	})
}

// The player who has paid the entry fee may have disconnected by the time of Start.
func TestStart_RunsAStoredMatchAlthoughItsCallerHasLeft(t *testing.T) {
	scenario(t, func(s *server) {
		_, err := s.races.Append(s.Context(), "m", begun{2})
		require.NoError(s, err)
		ctx, cancel := context.WithCancel(s.Context())
		cancel()
		for _, id := range []string{"m", "missing", ""} {
			s.Start(ctx, id, nil)
		}
		s.play(3)
		assert.Equal(s, 1, s.gold("ann"))
		assert.Zero(s, s.log.count("room:"))
	})
}

func TestRepair_ResumesAndPays(t *testing.T) {
	for _, id := range []string{"m", "ann"} {
		t.Run(id, func(t *testing.T) {
			scenario(t, func(s *server) {
				s.start("m", 5)
				s.close()
				heal := s.disk.Inject(faulty.CorruptHeads(func(machine string) error {
					if strings.HasSuffix(machine, id) {
						return faulty.ErrDisk
					}
					return nil
				}), faulty.ChangeItems(func(machine string, _ *engine.Item) bool { return strings.HasSuffix(machine, id) }))
				s.open()
				s.play(100)
				require.Equal(s, 1, s.log.count("a match has failed"))
				assert.Zero(s, s.gold("bob"), "nobody is paid without the others")

				heal()
				var err error
				if id == "m" {
					_, err = s.races.Recover(s.Context(), id, savepoint.RecoverOptions{})
				} else {
					_, err = s.accounts.Recover(s.Context(), id, savepoint.RecoverOptions{})
				}
				require.NoError(s, err)
				s.play(30)
				assert.Equal(s, []int{1, 1}, []int{s.gold("ann"), s.gold("bob")})
			})
		})
	}
}
