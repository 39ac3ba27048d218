//go:build slow

package cli_test

import (
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

type bank struct {
	Pot  *big.Int
	From netip.Addr
	Card net.HardwareAddr // its text form requires its Go type
	Salt []byte
	Note string
}

type deposit struct {
	Sum  *big.Int
	From netip.Addr
	Card net.HardwareAddr
}

func (e deposit) Apply(b *bank, _ savepoint.Meta) error {
	b.Pot, b.From, b.Card = new(big.Int).Add(b.Pot, e.Sum), e.From, e.Card
	return nil
}

var banks = savepoint.Kind[bank]{Name: "bank", Events: savepoint.Events[bank]{"paid": deposit{}}, Unrecorded: true}

// openBank returns an open database whose machine "a" has a saved state and one event.
func openBank(t *testing.T, o *savepoint.Options) (*savepoint.DB, *savepoint.Store[bank]) {
	t.Helper()
	db, err := savepoint.Open(filepath.Join(t.TempDir(), "bank.db"), o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := savepoint.Register(db, banks)
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "a", bank{Pot: big.NewInt(987654321), Salt: []byte("salt"), Note: "\x1b[2J\u009b2J\x7f"})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "a", deposit{big.NewInt(1000), netip.MustParseAddr("192.0.2.7"), net.HardwareAddr{0, 1, 2, 3, 4, 5}})
	require.NoError(t, err)
	return db, s
}

func TestText_Commands(t *testing.T) {
	const (
		saved = `"Pot":"987654321","Salt":"c2FsdA=="`
		event = `"From":"192.0.2.7","Sum":"1000"`
		diff  = `Pot: "987654321" → "987655321"`
	)
	for _, mode := range []string{"stock", "typed", "live"} {
		t.Run(mode, func(t *testing.T) {
			db, s := openBank(t, &savepoint.Options{Admin: mode == "live"})
			_, err := s.Snapshot(t.Context(), "a")
			require.NoError(t, err)
			if mode != "live" {
				require.NoError(t, db.Close())
			}
			var options []cli.Option
			card := `"Card":"AAECAwQF"`
			if mode == "typed" {
				options, card = []cli.Option{cli.Kind(banks)}, `"Card":"00:01:02:03:04:05"`
			}
			for command, wants := range map[string][]string{
				"show a":               {`"Pot":"987655321"`, `"From":"192.0.2.7"`, card},
				"show a -at 1 -json":   {saved},
				"show a -diff 1":       {diff},
				"show a -diff 1 -json": {strings.ReplaceAll(strings.Replace(diff, "→", "!=", 1), `"`, `\"`)},
				"log a -wide":          {saved, event, card},
				"log a -json":          {saved, event, card},
				"tail -json":           {saved, event, card},
				"query -wide":          {saved, event, card},
			} {
				words := strings.Fields(command)
				code, out := runWith(t, options, append([]string{words[0], db.Path()}, words[1:]...)...)
				assert.Zero(t, code, out)
				for _, want := range wants {
					assert.Contains(t, out, want, command)
				}
				assert.False(t, strings.ContainsAny(out, "\x1b\u009b\x7f"), "%s: %q", command, out)
			}
		})
	}
}

// Each version's records are read with that version's schema, even after the kind is renamed.
func TestText_Versions(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	type before struct{ From []byte }
	type after struct{ From netip.Addr }
	path := filepath.Join(t.TempDir(), "versions.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	old, err := savepoint.Register(db, savepoint.Kind[before]{Name: "old"})
	require.NoError(t, err)
	_, err = old.Save(t.Context(), "a", before{[]byte{10, 0, 0, 1}})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, &savepoint.Options{Admin: true})
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[after]{
		Name: "new", FormerNames: []string{"old"}, Version: savepoint.V(2, 0, 0),
		Migrations: []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
			Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}},
	})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "a", after{netip.MustParseAddr("10.0.0.2")})
	require.NoError(t, err)

	_, out := runWith(t, nil, "log", path, "a")
	assert.Regexp(t, `(?s)"From":"CgAAAQ==".*From: "10.0.0.1" → "10.0.0.2"`, out)
	_, out = runWith(t, nil, "show", path, "a", "-at", "1")
	assert.Contains(t, out, `"From":"10.0.0.1"`, "the server has migrated this state")
}

func TestText_ExportStaysExact(t *testing.T) {
	db, _ := openBank(t, nil)
	require.NoError(t, db.Close())
	typed := []cli.Option{cli.Kind(banks)}
	code, lines, errs := run(t, "export", db.Path())
	require.Zero(t, code, errs)
	assert.Contains(t, lines, `"From":{"$bytes":"wAACBw=="}`)

	file, other := filepath.Join(t.TempDir(), "bank.jsonl"), filepath.Join(t.TempDir(), "other.db")
	require.NoError(t, os.WriteFile(file, []byte(lines), 0o600))
	code, out := runWith(t, typed, "import", other, file)
	require.Zero(t, code, out)
	_, again, _ := run(t, "export", other)
	assert.Equal(t, lines, again)

	for address, want := range map[string]string{`{"$bytes":"wAACCA=="}`: `"192.0.2.8"`, `"192.0.2.7"`: ""} {
		changed := strings.Replace(lines, `{"$bytes":"wAACBw=="}`, address, 1)
		require.NoError(t, os.WriteFile(file, []byte(changed), 0o600))
		code, out = runWith(t, typed, "import", other, file)
		assert.NotZero(t, code, out)
		if want != "" {
			assert.Contains(t, strings.Join(strings.Fields(out), " "), fmt.Sprintf(`From: "192.0.2.7" != %s`, want))
		}
	}
}
