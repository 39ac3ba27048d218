package recorded_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/stretchr/testify/require"
)

type redactOptions = savepoint.RedactOptions[dice]

// redactGuest renames the guest to "gone".
func (s *studio) redactGuest(o redactOptions) error {
	return s.RedactWith(s.t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
		r.Event = joined{"gone"}
		return nil
	}, o)
}

// redactSeen replaces pairs of old and new text in the states that were seen.
func (s *studio) redactSeen(pairs ...string) *studio {
	b, err := json.Marshal(s.seen)
	require.NoError(s.t, err)
	s.seen = nil
	require.NoError(s.t, json.Unmarshal([]byte(strings.NewReplacer(pairs...).Replace(string(b))), &s.seen))
	return s
}

// redactExactly checks that redactGuest changes the name, its initials, and nothing else.
func (s *studio) redactExactly(o redactOptions) *studio {
	s.t.Helper()
	require.NoError(s.t, s.redactGuest(o))
	return s.redactSeen(guest, "gone", "Z.Q.", "g.g.").requireReplay(1)
}

// redactInVain checks that redactGuest fails with the given words, and changes nothing.
func (s *studio) redactInVain(o redactOptions, words ...string) *studio {
	s.t.Helper()
	err := s.redactGuest(o)
	require.ErrorIs(s.t, err, savepoint.ErrUnsupported)
	require.NotContains(s.t, err.Error(), guest)
	for _, word := range words {
		require.ErrorContains(s.t, err, word)
	}
	return s.requireReplay(1)
}

// redactBanner makes each roll also show a text about its player.
func redactBanner(text func(player string) string) change {
	return func(r *release) {
		score := r.rule
		r.rule = func(g *dice, player string, die int) error {
			g.Banner = text(player)
			return score(g, player, die)
		}
	}
}

var (
	redactInitials = redactBanner(func(p string) string { return fmt.Sprintf("%c.%c.", p[0], p[strings.Index(p, " ")+1]) })
	redactSentence = redactBanner(func(p string) string { return p + " rolls" })
)

func TestRedact_DerivedValues(t *testing.T) {
	for minor := range 2 {
		s := newStudio(t).deploy(0, redactInitials).join().roll(4)
		s.revertTo(savepoint.AtSeq(4))
		s.roll(2).deploy(minor, redactInitials).roll(2).redactExactly(redactOptions{AsPlayed: minor > 0}).requireVerified()
		s.deploy(2).roll(2).requireReplay(1)
	}
}

func TestRedact_RewordedMessage(t *testing.T) {
	s := newStudio(t).deploy(0, redactSentence).join().roll(4)
	s.deploy(1, redactBanner(func(p string) string { return "Go, " + p })).redactExactly(redactOptions{AsPlayed: true})
}

func TestRedact_DoubtsAndRemedies(t *testing.T) {
	s := newStudio(t).deploy(0, redactSentence).join().roll(4).deploy(1)
	s.redactInVain(redactOptions{}, "State.Banner", "-everywhere", "RedactOptions.State")
	s.redactExactly(redactOptions{Everywhere: true, AsPlayed: true})

	s = newStudio(t).deploy(0, redactBanner(strings.ToUpper)).join().roll(4).deploy(1)
	s.redactInVain(redactOptions{Everywhere: true}, "another form", "RedactOptions.State")

	s = newStudio(t).deploy(0, redactInitials).join().roll(4)
	s.revertTo(savepoint.AtSeq(4))
	s.deploy(1, redactBanner(strings.ToUpper)).redactInVain(redactOptions{}, "State.Banner depends")
	failure := errors.New("not now")
	require.ErrorIs(t, s.redactGuest(redactOptions{State: func(*dice, savepoint.Meta) error { return failure }}), failure)
	require.Error(t, s.redactGuest(redactOptions{State: func(*dice, savepoint.Meta) error { panic(failure) }}))
	s.requireReplay(1).redactExactly(redactOptions{State: func(g *dice, _ savepoint.Meta) error {
		if g.Last == guest {
			g.Banner = "g.g."
		}
		return nil
	}})
}

func TestRedact_RehearsalStillFindsAChangedRule(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{2}, func(*savepoint.Record[dice]) error { return nil },
		redactOptions{State: func(g *dice, _ savepoint.Meta) error {
			clear(g.Rolls)
			return nil
		}}))
	require.NoError(t, s.roll(1).deploy(0).DB().Rehearse(t.Context()))
	require.Error(t, s.deploy(0, withRule(times(2))).DB().Rehearse(t.Context()))
}

func TestRedact_OnAndOff(t *testing.T) {
	s := newStudio(t).deploy(0, redactInitials).join().roll(2)
	s.deploy(0, redactInitials, unrecorded).roll(2).deploy(0, redactInitials).roll(2)
	s.deploy(0, redactInitials, unrecorded)
	s.redactInVain(redactOptions{State: func(g *dice, _ savepoint.Meta) error {
		g.Banner = ""
		return nil
	}}, "record 5", "not recorded")
	s.redactExactly(redactOptions{Everywhere: true}).requireVerified()
}

func TestRedact_WhatOnlyARebuildDerived(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4).deploy(1, redactInitials)
	_, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	require.Equal(t, "Z.Q.", s.update(func(*savepoint.Machine[dice]) error { return nil }).Banner)
	s.revertTo(savepoint.AtSeq(4))
	s.deploy(2, redactInitials).redactExactly(redactOptions{AsPlayed: true})
}

func TestRedact_NondeterministicApply(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var mu sync.Mutex
	lucky := withRule(func(g *dice, player string, _ int) error {
		mu.Lock()
		defer mu.Unlock()
		g.Scores[player] += random.IntN(2)
		return nil
	})
	newStudio(t).deploy(0, lucky, redactInitials).join().roll(20).redactExactly(redactOptions{AsPlayed: true})
}

func TestRedact_ArchivedErasableGame(t *testing.T) {
	segments, keys := t.TempDir(), t.TempDir()
	outside := func(r *release) {
		r.options.Archive = archive.Dir(segments)
		r.options.KeyStore = keystore.Dir(keys)
		r.kind.Erasable = true
	}
	s := newStudio(t).deploy(0, outside).join().roll(6).deploy(1, outside)
	_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(5))
	require.NoError(t, err)
	s.redactExactly(redactOptions{AsPlayed: true}).requireVerified().deploy(2, outside).roll(1).requireReplay(1)
}

func TestRedact_Fork(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	head, err := s.Fork(t.Context(), "g", savepoint.AtSeq(3), "fork")
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "fork", rolled{1})
	require.NoError(t, err)
	require.NoError(t, s.deploy(1).RedactWith(t.Context(), "fork", []uint64{head.Seq}, func(r *savepoint.Record[dice]) error {
		g := &r.Event.(*savepoint.Replaced[dice]).State
		g.Seats[1] = "gone"
		g.Scores["gone"] = 0
		delete(g.Scores, guest)
		return nil
	}, redactOptions{AsPlayed: true}))
	st, err := s.Load(t.Context(), "fork")
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprint(st.Value), guest)
	require.Equal(t, st.Value.Rolls[1], st.Value.Scores["gone"])
}

func TestRedact_Command(t *testing.T) {
	for _, live := range []bool{false, true} {
		if live {
			long.SkipOnWindows(t, "the admin socket")
		}
		s := newStudio(t).deploy(0, redactSentence).join().roll(4).crash()
		next := newRelease(1)
		running.Store(&next.rule)
		if live {
			s.deploy(1, func(r *release) { r.options.Admin = true })
		}
		run := func(command string, args ...string) (status int, warnings string) {
			var out, problems strings.Builder
			args = append([]string{command, s.path, "g", "-yes"}, args...)
			return cli.Run(t.Context(), args, nil, &out, &problems, cli.Kind(next.kind)), problems.String()
		}
		status, text := run("redact", "2", "-clear", "Name")
		require.NotZero(t, status)
		require.Contains(t, text, "-everywhere")
		require.NotContains(t, text, "snapshot")

		status, text = run("set", "Rolls[0]=9")
		require.Zero(t, status, text)
		status, text = run("redact", "2", "-clear", "Name", "-everywhere", "-as-played")
		require.Zero(t, status, text)
		require.Contains(t, text, "State.Scores")
		st, err := s.deploy(1).redactSeen(guest, "").requireReplay(1).Load(t.Context(), "g")
		require.NoError(t, err)
		require.NotContains(t, fmt.Sprint(st.Value), guest)
		require.Equal(t, 9, st.Value.Rolls[0])
	}
}
