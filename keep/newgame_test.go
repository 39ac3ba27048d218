package keep_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// finishedDen is like playedDen, but the game is over.
func (s *dens) finishedDen() *den {
	d := &den{host: "ann", phase: "over"}
	s.send(d)
	s.moves(d)
	synctest.Wait()
	return d
}

func TestNewGame_LeavesAGameInPlay(t *testing.T) {
	for name, intruder := range map[string]func(s *dens) *den{
		"another game":  func(*dens) *den { return &den{host: "bob"} },
		"an equal game": func(*dens) *den { return &den{host: "ann+"} },
		"a finished one": func(*dens) *den {
			return &den{host: "bob", phase: "over"}
		},
		"from another ID": func(s *dens) *den {
			save(s.t, s.Store, "b", &den{host: "bob"})
			return load(s.t, s.Store, "b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				d, next, sent := s.playedDen(), intruder(s), false
				_, err := s.Save(t.Context(), "a", next)
				require.ErrorIs(t, err, savepoint.ErrConflict)
				require.ErrorContains(t, err, "unused ID")
				require.ErrorIs(t, s.Go(t.Context(), "a", next).Err(), savepoint.ErrConflict)

				s.Send("a", next, &next.mu, func() { sent = true })
				time.Sleep(time.Minute)
				synctest.Wait()
				require.False(t, sent)
				require.NotEmpty(t, s.unsaved())

				require.NoError(t, s.Delete(t.Context(), "a", next))
				time.Sleep(time.Minute)
				require.Equal(t, "ann+", s.host())
				s.moves(d)
			})
		})
	}
}

func TestNewGame_LeavesAGameFromBeforeTheStart(t *testing.T) {
	path, kind := tempFile(t), keep.Kind[den]{Name: "den"}
	s := register(t, open(t, path, nil), kind)
	save(t, s, "1", &den{host: "ann"})
	require.NoError(t, s.Machines().DB().Close())

	s = register(t, open(t, path, nil), kind)
	_, err := s.Save(t.Context(), "1", &den{host: "bob"})
	require.ErrorIs(t, err, savepoint.ErrConflict)
	d := load(t, s, "1")
	require.Equal(t, "ann", d.host)
	d.host = "ann+"
	save(t, s, "1", d)
}

func TestNewGame_FollowsAGameThatHasEnded(t *testing.T) {
	for name, end := range map[string]func(*dens, *den){
		"finished":        func(s *dens, d *den) { d.phase = "over"; s.send(d) },
		"Delete":          func(s *dens, d *den) { require.NoError(s.t, s.Delete(s.t.Context(), "a", d)) },
		"Machines.Delete": func(s *dens, _ *den) { must(s.Machines().Delete(s.t.Context(), "a")) },
		"Purge":           func(s *dens, _ *den) { require.NoError(s.t, s.Machines().Purge(s.t.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				end(s, s.playedDen())
				save(t, s.Store, "a", &den{host: "bob"})
				require.Equal(t, "bob", s.host())
			})
		})
	}
}

// The first save of a rematch comes before the last save of its predecessor.
func TestNewGame_WaitsForTheResult(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		old, next := s.playedDen(), &den{host: "bob"}
		old.phase = "over"
		s.Send("a", old, nil, nil)
		s.Send("a", next, &next.mu, nil)
		synctest.Wait()
		result := save(t, s.Store, "a", old)
		s.send(next)
		require.Equal(t, "bob", s.host())
		require.Equal(t, "over", must(s.At(t.Context(), "a", savepoint.AtSeq(result.Seq))).Value.phase)
		require.Empty(t, s.logged())
	})
}
