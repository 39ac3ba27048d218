//go:build slow

package kinds_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

type (
	purse   struct{ Gold, Silver int }
	coins   struct{ Coins, Silver int } // Gold is renamed
	aliased struct {
		Coins  int `msgpack:"Coins,alias:Gold"`
		Silver int
	}
	silver struct{ Silver int }
	texts  struct {
		Gold   string
		Silver int
	}
	richer struct{ Gold, Silver, Copper int }
	floats struct {
		Gold   int64
		Silver float64
	}
)

// TestRegister_ChangedFields changes the struct of a state and an event, in the same version and in
// a new minor version. A field that was removed, renamed or retyped is rejected by name until the
// kind lists it. Changes that lose nothing are accepted.
func TestRegister_ChangedFields(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		v1 := savepoint.V(1, 0, 0)
		dbtest.Use(t, at, givenKind[purse](v1), func(s *savepoint.Store[purse]) {
			_, err := s.Append(t.Context(), "a", given[purse]{purse{1000, 5}, purse{1, 2}})
			require.NoError(t, err)
		})
		all := []string{"Gold", "given.To.Gold", "given.Was.Gold"}
		for _, version := range []savepoint.Version{v1, savepoint.V(1, 1, 0)} {
			var ke *savepoint.KindError
			_, err := tryWith(t, at, savepoint.Options{}, givenKind[coins](version))
			require.ErrorAs(t, err, &ke)
			assert.Len(t, ke.Problems, 3)
			dbtest.AssertError(t, err, nil, "the state: the database has the field Gold", `event "given": the database has the field To.Gold`, "if it was renamed to Coins", `msgpack:"Gold"`, "Kind.Without", `"given.Was.Gold"`)
			_, err = tryWith(t, at, savepoint.Options{}, givenKind[silver](version, all[:2]...))
			require.ErrorAs(t, err, &ke)
			assert.Len(t, ke.Problems, 1)
			dbtest.AssertError(t, err, nil, `"given.Was.Gold"`)
			_, err = tryWith(t, at, savepoint.Options{}, givenKind[texts](version, all...))
			require.ErrorAs(t, err, &ke)
			assert.Len(t, ke.Problems, 3, "a field of another type cannot be omitted")
			dbtest.AssertError(t, err, nil, "Gold is stored as int64, and string cannot hold that")
		}
		same, err := tryWith(t, at, savepoint.Options{}, givenKind[purse](v1))
		require.NoError(t, err, "a refused kind changes nothing")
		assert.Equal(t, purse{1000, 5}, same.Value)
		wide, err := tryWith(t, at, savepoint.Options{}, givenKind[richer](v1))
		require.NoError(t, err)
		assert.Equal(t, richer{1000, 5, 0}, wide.Value)
	})
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, givenKind[purse](savepoint.V(1, 0, 0)), func(s *savepoint.Store[purse]) {
		_, err := s.Append(t.Context(), "a", given[purse]{purse{1000, 5}, purse{1, 2}})
		require.NoError(t, err)
	})
	_, err := tryWith(t, at, savepoint.Options{}, givenKind[floats](savepoint.V(1, 0, 0)))
	dbtest.AssertError(t, err, nil, "Silver is stored as int64, and float64 cannot hold that")
	alias, err := tryWith(t, at, savepoint.Options{}, givenKind[aliased](savepoint.V(1, 0, 0)))
	require.NoError(t, err)
	assert.Equal(t, aliased{1000, 5}, alias.Value)
	listed, err := tryWith(t, at, savepoint.Options{}, givenKind[silver](savepoint.V(1, 0, 0), "Gold", "given.To.Gold", "given.Was.Gold", "Coins", "given.To.Coins", "given.Was.Coins"))
	require.NoError(t, err)
	assert.Equal(t, silver{5}, listed.Value)
}

// TestRegister_OnlyRead runs a newer release that has new fields, new events and a new version, but
// only reads the kind and writes to other kinds. The previous release keeps working until the newer
// one writes to a machine of the kind.
func TestRegister_OnlyRead(t *testing.T) {
	t.Parallel()
	dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) {
		ctx, v1 := t.Context(), savepoint.V(1, 0, 0)
		for i, newer := range []savepoint.Version{v1, savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)} {
			old, id := givenKind[purse](v1), fmt.Sprint("a", i)
			old.Name = "purse" + newer.String()
			k := givenKind[richer](newer)
			k.Name, k.Events["other"] = old.Name, &given[richer]{}
			if newer.Major > 1 {
				k.Migrations = []savepoint.Migration{{From: v1, To: newer, Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
			}
			for range 2 {
				dbtest.Use(t, at, old, func(s *savepoint.Store[purse]) {
					_, err := s.Append(ctx, id, given[purse]{To: purse{1, 2}})
					require.NoError(t, err)
				})
				dbtest.Use(t, at, k, func(s *savepoint.Store[richer]) {
					st, err := s.Load(ctx, id)
					require.NoError(t, err)
					assert.Equal(t, richer{1, 2, 0}, st.Value)
					table.Note(t, table.Register(t, s.DB()), "t", 1)
				})
			}
			dbtest.Use(t, at, k, func(s *savepoint.Store[richer]) {
				_, err := s.Append(ctx, id, &given[richer]{To: richer{1, 2, 3}})
				require.NoError(t, err)
			})
			_, err := tryWith(t, at, savepoint.Options{}, old)
			require.Error(t, err)
		}
	})
}

// TestRegister_OlderProgram rolls back to the previous release, which has the same version or a
// lower minor one. It is rejected unless an option or environment variable accepts the loss, in
// which case each lost field is logged.
func TestRegister_OlderProgram(t *testing.T) {
	for name, newer := range map[string]savepoint.Version{"same version": savepoint.V(1, 0, 0), "minor version": savepoint.V(1, 2, 0)} {
		t.Run(name, func(t *testing.T) {
			at, old := dbtest.Somewhere(t), givenKind[purse](savepoint.V(1, 0, 0))
			dbtest.Use(t, at, old, func(s *savepoint.Store[purse]) {
				_, err := s.Append(t.Context(), "b", given[purse]{To: purse{1, 2}})
				require.NoError(t, err)
			})
			dbtest.Use(t, at, givenKind[richer](newer), func(s *savepoint.Store[richer]) {
				_, err := s.Append(t.Context(), "a", given[richer]{To: richer{1, 2, 3}})
				require.NoError(t, err)
			})
			_, err := tryWith(t, at, savepoint.Options{}, old)
			dbtest.AssertError(t, err, nil, "to roll back, ", `run "rollback <file.db>"`, "accept the loss", "SAVEPOINT_ACCEPT_LOSS_OF='purse:Copper,purse:given.To.Copper,purse:given.Was.Copper'")
			lost := []string{"purse:Copper", "purse:given.To.Copper", "purse:given.Was.Copper"}
			_, err = tryWith(t, at, savepoint.Options{AcceptLossOf: lost[:2]}, old)
			dbtest.AssertError(t, err, nil, "given.Was.Copper")
			var log bytes.Buffer
			st, err := tryWith(t, at, savepoint.Options{AcceptLossOf: lost, Logger: slog.New(slog.NewTextHandler(&log, nil))}, old)
			require.NoError(t, err)
			assert.Equal(t, purse{1, 2}, st.Value)
			for _, field := range []string{"Copper", "given.To.Copper", "given.Was.Copper"} {
				assert.Contains(t, log.String(), "field="+field)
			}
			assert.Contains(t, log.String(), "replays are wrong if the newer Apply used it")
			_, err = tryWith(t, at, savepoint.Options{}, old)
			require.Error(t, err, "it was accepted for one night only")
			t.Setenv("SAVEPOINT_ACCEPT_LOSS_OF", strings.Join(lost, ","))
			dbtest.UseWith(t, at, savepoint.Options{}, old, func(s *savepoint.Store[purse]) {
				_, err := s.Append(t.Context(), "a", given[purse]{To: purse{7, 8}})
				require.NoError(t, err)
			})
			t.Setenv("SAVEPOINT_ACCEPT_LOSS_OF", "")
			again, err := tryWith(t, at, savepoint.Options{}, givenKind[richer](newer))
			require.NoError(t, err)
			assert.Equal(t, richer{7, 8, 0}, again.Value)
		})
	}
}

// TestRegister_FieldsOfFormat1 reads data in format 1 with a field that the application later
// dropped, and that the file has no record of. The field is ignored, which is logged once. Dropping
// a field that the latest release had is rejected as usual.
func TestRegister_FieldsOfFormat1(t *testing.T) {
	eng := faulty.New(faulty.KeepOpen())
	at := dbtest.Place(func(o savepoint.Options) (string, *savepoint.Options) { o.Engine = eng; return "old", &o })
	marshal := func(v any) []byte {
		b, err := codec.Marshal(v)
		require.NoError(t, err)
		return b
	}
	require.NoError(t, eng.SetNote(t.Context(), "kind/purse", marshal(map[string]any{"Number": 1, "Version": uint64(1) << 32,
		"State": "{Gold:int64 Silver:int64}", "Events": map[string]string{"given": "{To:{Gold:int64 Silver:int64} Was:#2}"}, "Last": map[string]uint64{"given": 1 << 32}})))
	type before struct{ Gold, Silver, Lead int }
	dbtest.StoreRecords(t, eng, 1, "purse", "a", marshal(before{1, 1, 1}),
		record.Envelope{Name: "given", Payload: marshal(given[before]{To: before{10, 20, 30}})})
	_, err := tryWith(t, at, savepoint.Options{}, givenKind[silver](savepoint.V(1, 0, 0)))
	dbtest.AssertError(t, err, nil, "the database has the field Gold")
	var log bytes.Buffer
	for range 2 {
		log.Reset()
		st, err := tryWith(t, at, savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, givenKind[purse](savepoint.V(1, 0, 0)))
		require.NoError(t, err)
		assert.Equal(t, purse{10, 20}, st.Value)
		assert.Equal(t, 1, bytes.Count(log.Bytes(), []byte("ignoring fields of old records")))
	}
}
