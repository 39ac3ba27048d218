package keep_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

// Whichever read an outage interrupts, the search for copies is not skipped.
func TestAddedExternal_OutageSkipsNoGame(t *testing.T) {
	type clan struct{ Name string }
	type game struct{ Clan *clan }
	for _, method := range []string{"Scan", "Load"} {
		t.Run(method, func(t *testing.T) {
			disk := faulty.New(faulty.KeepOpen())
			k := keep.Kind[game]{Name: "game", External: map[string]any{"first": &clan{"red"}}}
			db := open(t, savepoint.Memory, &savepoint.Options{Engine: disk})
			save(t, register(t, db, k), "open", &game{&clan{"blue"}})
			require.NoError(t, db.Close())

			k.External["second"] = &clan{"blue"}
			db = open(t, savepoint.Memory, &savepoint.Options{Engine: disk})
			end := disk.Inject(faulty.Fault{Before: func(c faulty.Call) error {
				if c.Method == method {
					return engine.ErrUnavailable
				}
				return nil
			}})
			_, err := keep.Register(db, k)
			require.ErrorIs(t, err, savepoint.ErrUnavailable)
			end()
			_, err = keep.Register(db, k)
			require.ErrorContains(t, err, `own copies of "second"`)
		})
	}
}
