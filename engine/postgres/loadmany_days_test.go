package postgres_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/keystore"
)

// daysOf returns the inspector's Days view.
func daysOf(t *testing.T, db *savepoint.DB, query string) string {
	w := httptest.NewRecorder()
	page := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	page.ServeHTTP(w, httptest.NewRequest("GET", "/days?all&"+query, nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	return w.Body.String()
}

// TestLoadMany_Days checks that the inspector's Days view needs no round trip for each machine, and
// counts the same as when it reads the machines one by one.
func TestLoadMany_Days(t *testing.T) {
	ctx, shard, p := t.Context(), newShard(), newProxy(t, server(t).address())
	must := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
	var minutes atomic.Int64
	o := savepoint.Options{
		NoVerify:    true,
		RetainEvery: -1,
		KeyStore:    keystore.Dir(t.TempDir()),
		Snapshot:    savepoint.SnapshotPolicy{Every: -1, OnClose: savepoint.Off},
		Now:         func() time.Time { return time.Date(2020, 1, 1, 0, int(minutes.Load()), 0, 0, time.UTC) },
	}
	var db *savepoint.DB
	var plain, erasable *savepoint.Store[tally]
	restart := func(together bool) {
		if db != nil {
			require.NoError(t, db.Close())
		}
		e := p.open(t, postgres.Options{Shard: shard, Lease: time.Hour})
		if !together {
			e = struct{ *postgres.Owned }{e.(*postgres.Owned)} // A wrapper is read with Load.
		}
		db, plain = tallies(t, e, o)
		var err error
		erasable, err = savepoint.Register(db, savepoint.Kind[tally]{Name: "erasable", Erasable: true, Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
		require.NoError(t, err)
	}
	days := func(query string) (body string, trips int64) {
		before := p.trips.Load()
		return daysOf(t, db, query), p.trips.Load() - before
	}

	restart(true)
	for round := range 4 {
		var acks []*savepoint.Ack
		for i := range 330 {
			s := plain
			if i >= 300 {
				s = erasable
			}
			minutes.Add(int64(1 + round))
			acks = append(acks, s.GoUpdate(ctx, fmt.Sprint(i), func(m *savepoint.Machine[tally]) error { return m.Append(added{"x"}) }))
		}
		for _, ack := range acks {
			require.NoError(t, ack.Err())
		}
	}
	must(plain.Compact(ctx, "1", savepoint.AtSeq(2)))
	must(plain.Compact(ctx, "2", savepoint.AtSeq(4)))
	must(plain.Delete(ctx, "3"))
	queries := []string{"kind=tally", "kind=tally&since=2020-01-02", "kind=erasable"}
	for _, query := range queries {
		days(query) // prepares the statements
		_, trips := days(query)
		require.Less(t, trips, int64(30), query)
	}

	admin := administrator(t)
	for id, sql := range map[string]string{
		"297": "UPDATE %q.events SET crc = crc # 1 WHERE seq = 3",
		"298": "DELETE FROM %q.events WHERE seq = 4",
		"299": "UPDATE %q.events SET crc = crc # 1 WHERE seq = 2",
	} {
		must(admin.Exec(ctx, fmt.Sprintf(sql+" AND number = (SELECT number FROM %[1]q.machines WHERE key LIKE $1)", shard), []byte("%"+id)))
	}
	restart(false)
	must(plain.Recover(ctx, "299", savepoint.RecoverOptions{Partial: true}))
	// The records that the recovery has discarded stay lost, even if all of them are intact.
	must(admin.Exec(ctx, fmt.Sprintf("UPDATE %q.events SET crc = crc # 1 WHERE seq = 2 AND number = (SELECT number FROM %[1]q.machines WHERE key LIKE '%%299')", shard)))
	want := map[string]string{}
	for _, query := range queries {
		want[query], _ = days(query)
	}
	require.Contains(t, want["kind=tally"], `"machines":299,"lost":5`)
	restart(true)
	for _, query := range queries {
		got, _ := days(query)
		require.Equal(t, want[query], got, query)
	}
}
