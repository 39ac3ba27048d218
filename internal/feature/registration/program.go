package registration

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"sync"

	"github.com/liap-tui/savepoint/internal/core"
)

// programOf identifies the code that computes a kind's phases and labels: this executable, and the
// functions in it that the kind has chosen. declared is the public Kind.
func programOf(k *core.Kind, declared reflect.Value) string {
	functions := []any{declared.FieldByName("Phase").Interface(), declared.FieldByName("Labels").Interface()}
	if k.Patched != nil {
		functions = append(functions, k.Patched.ListedBy...)
	}
	h := sha256.New()
	fmt.Fprintln(h, executable(), k.PackedVersion)
	for _, f := range functions {
		fmt.Fprintln(h, runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name())
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// executable identifies the running executable by its size and its beginning, where the linker puts
// the build ID. If the file cannot be read, all builds look alike.
var executable = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	h := sha256.New()
	_, _ = io.CopyN(h, f, 64<<10) // The file may be shorter.
	size, _ := f.Seek(0, io.SeekEnd)
	return fmt.Sprintf("%d %x", size, h.Sum(nil))
})
