//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/source"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestErrors_Prefix makes every method of DB and Store fail in many ways. Each error must start
// with the library's name and contain it only once.
func TestErrors_Prefix(t *testing.T) {
	type call = func(ctx context.Context, db *savepoint.DB, s *savepoint.Store[nest], v dbMethod) error
	fails := map[string]call{
		"not found": func(ctx context.Context, _ *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			return v.call(ctx, "nobody")
		},
		"bad id": func(ctx context.Context, _ *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			return v.call(ctx, "")
		},
		"deleted": func(ctx context.Context, _ *savepoint.DB, s *savepoint.Store[nest], v dbMethod) error {
			_, err := s.Delete(ctx, "a")
			return errors.Join(err, v.call(ctx, "a"))
		},
		"closed": func(ctx context.Context, db *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			return errors.Join(db.Close(), v.call(ctx, "a"))
		},
		"ctx is done": func(ctx context.Context, _ *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			return v.call(ctx, "a")
		},
		"nested": func(ctx context.Context, _ *savepoint.DB, s *savepoint.Store[nest], v dbMethod) (err error) {
			_ = s.View(ctx, "a", func(*savepoint.State[nest]) error { err = v.call(ctx, "a"); return nil })
			return err
		},
	}
	for _, f := range []string{"New", "Apply", "Check", "Validate", "Phase", "MarshalBinary", "UnmarshalBinary", "Merge"} {
		fails["panic in "+f] = func(ctx context.Context, _ *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			nestHook.set(f, func() { panic("no") })
			defer nestHook.set("", nil)
			return v.call(ctx, "a")
		}
	}
	for why, sentinel := range map[string]error{"stopped": faulty.ErrDisk, "disk full": errors.Join(engine.ErrNothingStored, engine.ErrDiskFull)} {
		fails[why] = func(ctx context.Context, _ *savepoint.DB, _ *savepoint.Store[nest], v dbMethod) error {
			nestCommit = sentinel
			defer func() { nestCommit = nil }()
			return v.call(ctx, "a")
		}
	}
	seen, bad := 0, map[string]bool{}
	for way, fail := range fails {
		synctest.Test(t, func(t *testing.T) {
			for i, methods := 0, 1; i < methods; i++ {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				db, s := openNests(t, keptMemory(), savepoint.Hybrid, 1)
				require.True(t, alive(t, ctx, s, "a"))
				all := methodsOf(t, db, s)
				methods = len(all)
				if err := fail(ctx, db, s, all[i]); err != nil {
					seen++
					text := err.Error()
					if !strings.HasPrefix(text, "savepoint: ") || strings.Count(text, "savepoint: ") != 1 {
						bad[all[i].name+" "+way+": "+text] = true
					}
				}
				cancel()
				_ = db.Close() // it fails if writing has stopped
			}
		})
	}
	assert.Greater(t, seen, 200)
	for text := range bad {
		t.Error(text)
	}
}

// TestErrors_Prefix_Functions does the same with each function that returns an error.
func TestErrors_Prefix_Functions(t *testing.T) {
	long.Sweep(t)
	s := table.Register(t, dbtest.Open(t, savepoint.Memory, nil))
	calls := map[string]func(t *testing.T) error{
		"Open": func(t *testing.T) error {
			_, err := savepoint.Open(filepath.Join(t.TempDir(), "no", "games.db"), nil)
			return err
		},
		"AdoptCopy": func(t *testing.T) error {
			_, err := savepoint.AdoptCopy(filepath.Join(t.TempDir(), "none.db"))
			return err
		},
		"Register": func(*testing.T) error {
			_, err := savepoint.Register(s.DB(), savepoint.Kind[table.State]{Name: "\n"})
			return err
		},
		"FromEnv": func(t *testing.T) error {
			t.Setenv("CACHE_SIZE", "x")
			t.Setenv("CACHE_TTL_SECONDS", "y")
			_, err := savepoint.FromEnv(nil)
			return err
		},
		"FromFile": func(t *testing.T) error {
			_, err := savepoint.FromFile(filepath.Join(t.TempDir(), "none.json"), nil)
			return err
		},
		"OpenContext": func(t *testing.T) error {
			_, err := savepoint.OpenContext(t.Context(), filepath.Join(t.TempDir(), "games.db"), &savepoint.Options{KeyStoreURL: "keys"})
			return err
		},
		"Preset": func(*testing.T) error {
			_, err := savepoint.Preset("none")
			return err
		},
		"CheckMigration": func(*testing.T) error {
			return savepoint.CheckMigration(savepoint.Migration{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
				Up: func(savepoint.Doc) (savepoint.Doc, error) { return nil, faulty.ErrDisk }}, savepoint.Doc{"a": 1})
		},
	}
	t.Chdir("../..")
	for _, f := range source.Parse(t) {
		for _, d := range f.Tree.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !f.InRoot() || fn.Recv != nil || !fn.Name.IsExported() || fn.Type.Results == nil {
				continue
			}
			if last, ok := fn.Type.Results.List[len(fn.Type.Results.List)-1].Type.(*ast.Ident); ok && last.Name == "error" {
				assert.Contains(t, calls, fn.Name.Name)
			}
		}
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			err := call(t)
			require.Error(t, err)
			assert.True(t, strings.HasPrefix(err.Error(), "savepoint: "), "%v", err)
			assert.Equal(t, 1, strings.Count(err.Error(), "savepoint: "), "%v", err)
		})
	}
	doubt := &savepoint.InDoubtError{Cause: fmt.Errorf("%w: writing has stopped", savepoint.ErrInDoubt)}
	assert.Equal(t, "savepoint: in doubt: writing has stopped; the call is safe to retry", doubt.Error())
}
