package invariant_test

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/invariant"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(long.Run(m))
}

var all savepoint.ListOptions

func open[S any](t testing.TB, k savepoint.Kind[S], hooks ...savepoint.Hooks) (*savepoint.DB, *savepoint.Store[S]) {
	path := savepoint.Memory
	if _, bench := t.(*testing.B); bench || !long.Quick() {
		path = filepath.Join(t.TempDir(), "games.db")
	}
	return openAt(t, path, k, hooks...)
}

func openAt[S any](t testing.TB, path string, k savepoint.Kind[S], hooks ...savepoint.Hooks) (*savepoint.DB, *savepoint.Store[S]) {
	db := must(savepoint.Open(path, &savepoint.Options{Hooks: hooks, NoVerify: true}))
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db, must(savepoint.Register(db, k))
}

func play[S any](t testing.TB, s *savepoint.Store[S], id string, events ...savepoint.Event[S]) {
	t.Helper()
	_, err := s.Update(t.Context(), id, func(m *savepoint.Machine[S]) error {
		for _, e := range events {
			if err := m.Append(e); err != nil {
				return err
			}
		}
		return nil
	})
	require.NoError(t, err)
}

// learn returns the learned rules after a round trip through their file format.
func learn(t testing.TB, db *savepoint.DB, kind string) *invariant.Rules {
	t.Helper()
	rules, err := invariant.Learn(t.Context(), db, kind, all)
	require.NoError(t, err)
	read, err := invariant.Parse(must(json.Marshal(rules)))
	require.NoError(t, err)
	require.Equal(t, rules, read)
	return read
}

func written(kind string, sentences ...string) *invariant.Rules {
	r := &invariant.Rules{Kind: kind}
	for _, s := range sentences {
		r.Rules = append(r.Rules, invariant.Rule{Text: s})
	}
	return r
}

func texts(r *invariant.Rules) (out []string) {
	for _, rule := range r.Rules {
		out = append(out, rule.Text)
	}
	return out
}

func core(r *invariant.Rules) (out []string) {
	for _, rule := range r.Rules {
		if rule.Core {
			out = append(out, rule.Text)
		}
	}
	return out
}

func check(t testing.TB, r *invariant.Rules, db *savepoint.DB) (found []invariant.Violation) {
	t.Helper()
	for v, err := range r.Check(t.Context(), db, all) {
		require.NoError(t, err)
		found = append(found, v)
	}
	return found
}

// alarms returns the number of machines that violate each rule.
func alarms(t testing.TB, r *invariant.Rules, db *savepoint.DB) map[string]int {
	rules, machines := map[string]int{}, map[string]bool{}
	for _, v := range check(t, r, db) {
		rules[v.Rule]++
		machines[v.ID] = true
	}
	t.Logf("%d machines break %d rules: %v", len(machines), len(rules), rules)
	return rules
}
