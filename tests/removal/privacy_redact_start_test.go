package removal_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestRedact_DelaysNoStartOfTimers(t *testing.T) {
	for name, o := range map[string]savepoint.Options{
		"default":  {},
		"no cache": {Cache: savepoint.CacheOptions{Off: true}},
		"shared":   {Shared: true},
	} {
		t.Run(name, func(t *testing.T) {
			inParlors(t, o, func(s *parlorSite) {
				for _, id := range []string{"a", "b"} {
					dbtest.AppendAll(s.t, s.Store, id, guestSat{time.Now().Add(time.Second)})
				}
				finish := s.startRedaction("a")
				go s.RunTimers(s.ctx)
				time.Sleep(2 * time.Second)
				s.requireState("b", "Ottoline", 2)
				require.NoError(s.t, finish())
				time.Sleep(time.Second)
				s.requireState("a", "nobody", 2)
			})
		})
	}
}

// Close stores the snapshots that an earlier run has left out, but must not wait for a redaction to
// do so.
func TestRedact_EndsAtCloseAfterACrash(t *testing.T) {
	inParlors(t, savepoint.Options{}, func(s *parlorSite) {
		crashed := filepath.Join(s.t.TempDir(), "crashed.db")
		dbtest.Must(s.t)(s.DB().BackupFile(s.ctx, crashed))
		kind := savepoint.Kind[parlor]{
			Name:       "parlor",
			Events:     savepoint.Events[parlor]{"came": guestCame{}, "sat": guestSat{}, "sip": guestSip{}, "went": guestWent{}},
			Unrecorded: true,
			Phase:      func(p *parlor) string { return map[bool]string{false: "open", true: "closed"}[p.Left] },
		}
		s.Store = dbtest.OpenKind(s.t, crashed, savepoint.Options{}, kind)
		s.sipsAtOnce("c")

		finish := s.startRedaction("a")
		closed := make(chan error, 1)
		go func() { closed <- s.DB().Close() }()
		time.Sleep(time.Second)
		require.ErrorIs(s.t, finish(), savepoint.ErrClosed)
		require.NoError(s.t, <-closed)

		s.Store = dbtest.OpenKind(s.t, crashed, savepoint.Options{ReadOnly: true}, kind)
		for _, id := range []string{"a", "b"} {
			var latest uint64
			for info, err := range s.Snapshots(s.ctx, id, savepoint.SnapshotRange{}) {
				require.NoError(s.t, err)
				latest = max(latest, info.Seq)
			}
			require.EqualValues(s.t, 2, latest, id)
		}
	})
}
