package rollback_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli"
)

func TestCommand_AcceptLossAndCancel(t *testing.T) {
	for _, running := range []bool{true, false} {
		k := purseKind[widerPurse](v2)
		games, path := upgraded(t, k)
		if !running {
			require.NoError(t, games.DB().Close())
		}
		run := func(succeeds bool, want string, args ...string) {
			var out strings.Builder
			code := cli.Run(t.Context(), append([]string{"migrate", path, "-yes"}, args...), strings.NewReader(""), &out, &out, cli.Kind(k))
			assert.Equal(t, succeeds, code == 0, "%v: %s", args, &out)
			assert.Contains(t, out.String(), want)
		}
		run(false, "would lose the values of Extra", "-to", "1.0.0")
		run(false, "add a migration of the state with a Down, or accept the loss", "-to", "1.0.0")
		run(true, "2 migrated", "-to", "1.0.0", "-accept-loss")
		run(true, "0 migrated", "-to", "1.0.0") // Opening the file has not canceled the rollback.
		run(true, "2 machines got back")
	}
}
