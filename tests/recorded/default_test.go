package recorded_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

func byDefault(r *release) { r.kind.Recorded, r.kind.Unrecorded = false, false }

// refusal stops the running release, and returns the error with which another one fails to start.
func (s *studio) refusal(changes ...change) error {
	s.t.Helper()
	s.stop()
	r := newRelease(0, changes...)
	db, err := savepoint.Open(s.path, &r.options)
	require.NoError(s.t, err)
	defer db.Close()
	_, err = savepoint.Register(db, r.kind)
	return err
}

func TestDefault_Records(t *testing.T) {
	s := newStudio(t).deploy(0, byDefault).join().roll(5).crash()
	s.deploy(0, byDefault, withRule(times(7))).requireReplay(1)
	require.Equal(t, s.seen[6], s.revertTo(savepoint.BeforeLast()))
}

func TestDefault_AfterEarlierReleases(t *testing.T) {
	recorded := func(*release) {}
	snapshotOnly := func(r *release) {
		byDefault(r)
		r.kind.Strategy = savepoint.SnapshotOnly
	}
	for name, c := range map[string]struct {
		earlier []change
		refused bool
	}{
		"unrecorded":                {[]change{unrecorded}, true},
		"recorded":                  {[]change{recorded}, false},
		"recorded, then unrecorded": {[]change{recorded, unrecorded}, true},
		"default, then unrecorded":  {[]change{byDefault, unrecorded}, true},
		"unrecorded, then recorded": {[]change{unrecorded, recorded}, false},
		"no log":                    {[]change{snapshotOnly}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t).deploy(0, c.earlier[0]).join()
			for _, next := range c.earlier {
				s.deploy(0, next).roll(2)
			}
			err := s.refusal(byDefault)
			if !c.refused {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "set Kind.Recorded, or set Kind.Unrecorded")
			s.deploy(0, unrecorded)
			require.Contains(t, deployRun(s.stop(), cli.Kind(newRelease(0, byDefault).kind), 1, "rehearse"), "Kind.Unrecorded")
			s.deploy(0).roll(1).requireReplay(1)
		})
	}
}

func TestDefault_RefusesSignsOfATick(t *testing.T) {
	const limit = 256 << 10
	banner := func(size int) change {
		return func(r *release) { r.kind.New = func() dice { return dice{Banner: string(make([]byte, size))} } }
	}
	normalized := func(r *release) { r.kind.Normalized = true }
	require.NoError(t, newStudio(t).refusal(byDefault, banner(limit-100)))
	for _, sign := range []change{banner(limit), normalized} {
		require.ErrorContains(t, newStudio(t).refusal(byDefault, sign), "Kind.Unrecorded")
		require.NoError(t, newStudio(t).refusal(sign))
		require.NoError(t, newStudio(t).refusal(unrecorded, sign))
	}
	require.ErrorContains(t, newStudio(t).refusal(func(r *release) { r.kind.Unrecorded = true }), "both")

	tick := func(s *studio) error {
		_, err := s.Go(t.Context(), "g", rolled{}, savepoint.Within(time.Millisecond)).Wait(t.Context())
		return err
	}
	s := newStudio(t).deploy(0, byDefault).join()
	require.ErrorIs(t, tick(s), savepoint.ErrUnsupported)
	require.NoError(t, tick(s.deploy(0)))
	require.NoError(t, tick(s.deploy(0, unrecorded)))
}

func TestUnrecorded_ContradictedReplay(t *testing.T) {
	ctx := t.Context()
	changed := []change{unrecorded, withRule(times(7))}
	crashed := func() *studio {
		s := newStudio(t).deploy(0, unrecorded).join().roll(3)
		_, err := s.Append(ctx, "lobby", joined{host}) // The rule does not affect this game.
		require.NoError(t, err)
		s.crash().deploy(0, changed...)
		_, err = s.Load(ctx, "g")
		require.ErrorIs(t, err, savepoint.ErrProgram)
		require.ErrorContains(t, err, "recover -accept-replays")
		_, err = s.Append(ctx, "g", rolled{})
		require.ErrorIs(t, err, savepoint.ErrProgram)
		_, err = s.Load(ctx, "lobby")
		require.NoError(t, err)
		return s
	}

	t.Run("the old rule returns", func(t *testing.T) {
		s := crashed()
		rep, err := s.DB().RecoverAll(ctx, savepoint.RecoverAllOptions{Partial: true})
		require.NoError(t, err)
		require.Len(t, rep.Failed, 1)
		s.deploy(0, unrecorded).requireReplay(1).requireVerified()
	})
	for name, live := range map[string]bool{"accepted in the file": false, "accepted in the server": true} {
		t.Run(name, func(t *testing.T) {
			s := crashed()
			played := s.seen[5]
			if s.stop(); live {
				s.deploy(0, append(changed, func(r *release) { r.options.Admin = true })...)
				_, err := s.Load(ctx, "g")
				require.Error(t, err)
			}
			kind := cli.Kind(newRelease(0, changed...).kind)
			require.Contains(t, deployRun(s, kind, 0, "recover", "-accept-replays", "-yes"), "1 healthy, 1 recovered, 0 failed")
			if !live {
				s.deploy(0, changed...)
			}
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			require.Equal(t, played.Rolls, st.Value.Rolls)
			require.Equal(t, 7*played.Scores[host], st.Value.Scores[host])
			s.roll(1).crash().deploy(0, changed...).roll(1)
		})
	}
}

type (
	plainPurse  struct{ Gold, Debt int }
	taggedPurse struct {
		Gold int
		Debt int `msgpack:",omitempty"`
	}
	plainCoin  struct{}
	taggedCoin struct{}
)

func (plainCoin) Apply(p *plainPurse, _ savepoint.Meta) error   { p.Gold++; return nil }
func (taggedCoin) Apply(p *taggedPurse, _ savepoint.Meta) error { p.Gold++; return nil }

// A new tag changes the digest of an unchanged state.
func TestUnrecorded_UncertainComparison(t *testing.T) {
	ctx := t.Context()
	s := newStudio(t).deploy(0)
	plain, err := savepoint.Register(s.DB(), savepoint.Kind[plainPurse]{
		Name: "purse", Events: savepoint.Events[plainPurse]{"coin": plainCoin{}}, Unrecorded: true,
	})
	require.NoError(t, err)
	_, err = plain.Append(ctx, "p", plainCoin{})
	require.NoError(t, err)

	tagged, err := savepoint.Register(s.crash().deploy(0).DB(), savepoint.Kind[taggedPurse]{
		Name: "purse", Events: savepoint.Events[taggedPurse]{"coin": taggedCoin{}}, Unrecorded: true,
	})
	require.NoError(t, err)
	st, err := tagged.Load(ctx, "p")
	require.NoError(t, err)
	require.Equal(t, 1, st.Value.Gold)
}
