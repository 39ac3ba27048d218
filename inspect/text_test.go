//go:build slow

package inspect_test

import (
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

type bank struct {
	Pot  *big.Int
	From netip.Addr
	Card net.HardwareAddr // Its text form is known only through its type.
}

type paid bank

func (e paid) Apply(b *bank, _ savepoint.Meta) error { *b = bank(e); return nil }

func TestText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bank.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, savepoint.Kind[bank]{Name: "bank", Events: savepoint.Events[bank]{"paid": paid{}}, Unrecorded: true})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "a", bank{Pot: big.NewInt(999)})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "a", paid{big.NewInt(1001), netip.MustParseAddr("192.0.2.7"), net.HardwareAddr{0, 1, 2, 3, 4, 5}})
	require.NoError(t, err)
	_, err = s.Snapshot(t.Context(), "a")
	require.NoError(t, err)
	lists, err := savepoint.Register(db, savepoint.Kind[[]netip.Addr]{Name: "list"})
	require.NoError(t, err)
	_, err = lists.Save(t.Context(), "l", []netip.Addr{netip.MustParseAddr("::1")})
	require.NoError(t, err)

	check := func(db *savepoint.DB, card string) {
		t.Helper()
		h := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
		body := func(view string, query ...string) string {
			return get(h, view, append([]string{"kind", "bank", "id", "a"}, query...)...).Body.String()
		}
		value := `{"Pot":"1001","From":"192.0.2.7","Card":"` + card + `"}`
		for _, view := range []string{"machine", "states", "download"} {
			assert.Contains(t, body(view), `"state":`+value, view)
			assert.Contains(t, body(view), `"data":`+value, view)
		}
		for _, want := range []string{`"Pot":"999"`, `"From":"192.0.2.7"`, card} {
			assert.Contains(t, body("records"), want)
		}
		assert.Contains(t, body("machine", "from", "1"), `Pot: \"999\" != \"1001\"`)
		assert.Contains(t, body("find", "where", "From=192.0.2.7"), `"runs":[[2,2]]`)
		assert.Contains(t, body("find", "where", "Pot>1000"), `"runs":[[2,2]]`, "numbers are compared as numbers")
		assert.Contains(t, body("find", "where", "Pot~99"), `"runs":[[1,1]]`)
		assert.Contains(t, body("find", "where", "Pot>1e999999999999"), `"runs":[]`)
		assert.Contains(t, body("machines", "where", "Pot=1001"), `"id":"a"`)
		assert.NotContains(t, body("machines", "where", "Pot<999"), `"id":"a"`)
		assert.Contains(t, get(h, "machine", "kind", "list", "id", "l").Body.String(), `"state":{"":["::1"]}`)
	}
	check(db, "00:01:02:03:04:05")
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	check(db, "AAECAwQF")
}
