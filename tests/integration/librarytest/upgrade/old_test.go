// Package upgrade tests that games which were stored with notnil/chess 1.5.0 survive an upgrade to
// the version in go.mod. The tests build themselves a second time with the old version.
package upgrade

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"
)

// fileVariable holds the path of the database in the process that has the old library.
const fileVariable = "UPGRADE_TEST_FILE"

// buildOld builds these tests with the old library, and returns the path of the binary. It returns
// "" in that binary.
func buildOld(t *testing.T) string {
	if os.Getenv(fileVariable) != "" {
		return ""
	}
	read := func(name string) []byte {
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		return b
	}
	dir := t.TempDir()
	mod, binary := filepath.Join(dir, "old.mod"), filepath.Join(dir, "old.exe")
	require.NoError(t, os.WriteFile(mod, bytes.Replace(read("../../go.mod"), []byte("notnil/chess v1.10.0"), []byte("notnil/chess v1.5.0"), 1), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "old.sum"), slices.Concat(read("../../go.sum"), read("testdata/chess-1.5.0.sum")), 0o600))
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-modfile", mod, "-o", binary)
	build.Env = append(os.Environ(), "GOWORK=off")
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return binary
}

// moveHistory calls the method that needs the new field, and that the old library lacks.
func moveHistory(g *chess.Game) any {
	return reflect.ValueOf(g).MethodByName("MoveHistory").Call(nil)[0].Interface()
}

// upgrade runs a subtest whose steps are releases that share a database. Each but the last runs in
// a process of its own, with the old library.
func upgrade(t *testing.T, old, name string, steps ...func(t *testing.T, path string)) {
	t.Run(name, func(t *testing.T) {
		path := os.Getenv(fileVariable)
		_, isNew := any(chess.NewGame()).(interface{ Comments() [][]string })
		require.Equal(t, path == "", isNew, "the binary has the wrong version of the library")
		if isNew {
			path = filepath.Join(t.TempDir(), "games.db")
		}
		for i, step := range steps {
			passed := t.Run(fmt.Sprint("release", i+1), func(t *testing.T) {
				if !isNew || i == len(steps)-1 {
					step(t, path)
					return
				}
				run := exec.Command(old, "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
				run.Env = append(os.Environ(), fileVariable+"="+path)
				output, err := run.CombinedOutput()
				require.NoError(t, err, "with the old library:\n%s", output)
				require.FileExists(t, path)
			})
			if !passed {
				return
			}
		}
	})
}
