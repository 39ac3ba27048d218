package retention_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/faulty"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// stores reports whether a record or a snapshot of a tally contains a text.
func stores(t *testing.T, e engine.Engine, id, text string) (found bool) {
	t.Helper()
	all := engine.LoadRange{Events: true, To: engine.All, Snapshot: engine.EverySnapshot, SnapshotTo: engine.All}
	_, err := e.Load(t.Context(), record.MachineKey("tally", id), all, func(it engine.Item) error {
		found = found || bytes.Contains(it.Bytes, []byte(text))
		return nil
	})
	require.NoError(t, err)
	return found
}

// Version 1 has stored no snapshot of the games' last states, and nobody plays them in version 2.
func TestRetention_GamesOfAnOlderVersion(t *testing.T) {
	const limit = 10 * day
	for name, p := range map[string]savepoint.RetentionPolicy{"MaxAge": {MaxAge: limit}, "ArchiveAfter": {ArchiveAfter: limit}} {
		for _, migrated := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",migrated=", migrated), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, o, ids := faulty.New(faulty.KeepOpen()), savepoint.Options{NoVerify: true}, []string{"finished", "deleted"}
					if p.ArchiveAfter > 0 {
						o.Archive = dbtest.NewShelf()
					}
					k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
					k.Retention, k.Final = p, []string{"end"}
					dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
						for _, id := range ids {
							dbtest.Must(t)(s.Append(t.Context(), id, tally.Added{N: 7}, savepoint.Because("a secret")))
						}
						dbtest.AppendAll(t, s, "finished", &tally.Turned{To: "end"})
						dbtest.Must(t)(s.Delete(t.Context(), "deleted"))
						time.Sleep(limit - day)
					})

					k.Version, k.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2)
					dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
						if migrated {
							dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{}))
						}
						time.Sleep(2*day - time.Hour)
						assert.Equal(t, !migrated, dbtest.Load(t, s, "finished").Upcast, "the release can still be rolled back")
						assert.True(t, stores(t, f, "finished", "a secret"))
						time.Sleep(4 * time.Hour)
						for _, id := range ids {
							assert.Zero(t, dbtest.CountRecords(t, s, id), id)
							if archivedInTime := migrated && p.ArchiveAfter > 0; !archivedInTime {
								assert.False(t, stores(t, f, id, "a secret"), id)
							}
							dbtest.Verified(t, s, id)
						}
						assert.Zero(t, s.DB().Stats().Retention.Failed)
						assert.EqualValues(t, 7, dbtest.Load(t, s, "finished").Value.Sum)
						if o.Archive != nil {
							dbtest.Must(t)(s.Unarchive(t.Context(), "finished"))
							assert.Equal(t, "a secret", dbtest.Records(t, s, "finished")[0].Because)
							dbtest.Verified(t, s, "finished")
						}
					})
				})
			})
		}
	}
}
