package document_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
)

// These events have the application's own rules.
type (
	ownFields  struct{ Points int }
	sameFields document.Update
	embedding  struct{ document.Update }
)

func (ownFields) Apply(*savepoint.Doc, savepoint.Meta) error  { return nil }
func (sameFields) Apply(*savepoint.Doc, savepoint.Meta) error { return nil }

func (embedding) Apply(d *savepoint.Doc, _ savepoint.Meta) error {
	(*d)["bonus"] = 10
	return nil
}

func TestExport_HasSnapshotsOnlyIfRulesCanChange(t *testing.T) {
	values := map[string]any{"n": 4, "price": 2.0, "since": time.Unix(9, 0), "bytes": []byte("b"),
		"hands": map[int]string{1: "7H"}, "rules": map[string]any{"seats": []int{1}}}
	for name, c := range map[string]struct {
		name      string
		event     savepoint.Event[savepoint.Doc]
		typed     bool // the command has the kind
		snapshots int
	}{
		"plain":             {"update", document.Update{}, false, 0},
		"plain, with types": {"update", document.Update{}, true, 0},
		"values":            {"update", document.Update{Set: values}, false, 0},
		"transition":        {"transition", document.Transition{To: "turn", Update: values}, true, 0},
		"embedded":          {"update", embedding{}, false, 1},
		"same fields":       {"update", sameFields{Set: values}, false, 1},
		"another event":     {"scored", ownFields{}, false, 1},
		"other fields":      {"update", ownFields{}, false, 1},
		"another type":      {"update", sameFields{}, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "games.db")
			db, err := savepoint.Open(path, nil)
			require.NoError(t, err)
			defer db.Close()
			kind := document.Kind("room")
			kind.Unrecorded = true
			kind.New = func() savepoint.Doc { return savepoint.Doc{"rules": map[string]any{"rounds": 3}} }
			kind.Events[c.name] = c.event
			rooms, err := savepoint.Register(db, kind)
			require.NoError(t, err)
			_, err = rooms.Append(t.Context(), "r", c.event)
			require.NoError(t, err)
			require.NoError(t, db.Close())

			var options []cli.Option
			if c.typed {
				options = append(options, cli.Kind(kind))
			}
			var out strings.Builder
			require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &out, &out, options...), "%s", &out)
			assert.Equal(t, c.snapshots, strings.Count(out.String(), `"_snapshot"`), "%s", &out)
		})
	}
}
