package admin

import (
	"encoding/gob"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/report"
)

// Clients and servers of other releases rely on these indexes.
func TestToRemote_Indexes(t *testing.T) {
	for err, want := range map[error][]int{
		errs.ErrNotFound:    {15},
		errs.ErrDeleted:     {15, 16},
		errs.ErrNoPoint:     {17},
		errs.ErrCompacted:   {18},
		errs.ErrQuarantined: {19},
		errs.ErrSalvage:     {20},
		errs.ErrKeyStore:    {21},
		errs.ErrOtherRules:  {17, 22},
	} {
		assert.Equal(t, want, toRemote(err).Is, "%v", err)
	}
}

// Clients and servers of other releases rely on these names, even if a type has moved since.
func TestRegister_Names(t *testing.T) {
	const module = "github.com/liap-tui/savepoint/"
	register()
	for name, v := range map[string]any{
		module + "admin.Migrated":         Migrated{},
		module + "admin.State":            State{},
		module + "admin.Status":           Status{},
		module + "admin.note":             note{},
		module + "engine.BackupReport":    engine.BackupReport{},
		module + "engine.CheckReport":     engine.CheckReport{},
		module + "engine.Head":            engine.Head{},
		module + "engine.History":         engine.History{},
		module + "engine.Limits":          engine.Limits{},
		module + "engine.OpenReport":      engine.OpenReport{},
		module + "engine.Size":            engine.Size{},
		module + "engine.Usage":           engine.Usage{},
		module + "internal/repair.Result": repair.Result{},
		module + "report.Verify":          report.Verify{},
		"[]engine.Count":                  []engine.Count{},
		"[]engine.KeyUse":                 []engine.KeyUse{},
	} {
		var sent strings.Builder
		require.NoError(t, gob.NewEncoder(&sent).Encode(frame{Value: v}))
		assert.True(t, strings.Contains(sent.String(), string(rune(len(name)))+name), name)
	}
}
