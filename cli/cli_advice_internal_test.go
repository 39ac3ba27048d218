package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/errs"
)

// A command's own advice overrides the general advice, but not the advice for an exact cause.
func TestAdvice_Precedence(t *testing.T) {
	for _, test := range []struct {
		command *command
		err     error
		want    string
	}{
		{showCommand(), savepoint.ErrCorrupt, "game help recover"},
		{recoverCommand(), savepoint.ErrCorrupt, "-partial -dry-run"},
		{recoverCommand(), errors.Join(savepoint.ErrCorrupt, errs.ErrSalvage), "game help salvage"},
		{recoverCommand(), savepoint.ErrDiskFull, "disk space"},
		{showCommand(), errors.Join(savepoint.ErrNewer, errs.ErrKeyStore), "-key-store"},
		{showCommand(), errNoTypes, "^run this command from your own binary"},
		{setCommand(), errNoTypes, "ADMIN_SOCKET"},
		{logCommand(), errNoTypes, "ADMIN_SOCKET"},
		{expiryCommand(), errNoTypes, "KeepKind"},
	} {
		test.command.run = func(context.Context, *call) error { return test.err }
		least, _ := test.command.arity()
		c := newCall(&program{name: "game"}, nil, io.Discard, io.Discard)
		err := c.runCommand(t.Context(), test.command, slices.Repeat([]string{"arg"}, least))
		assert.Regexp(t, test.want, c.advice(err, exitFailed), "%s: %v", test.command.name, err)
	}
}
