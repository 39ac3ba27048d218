package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestRun builds a program with the overlay, and checks what it sees.
func TestRun(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the imitation needs Linux")
	}
	root, out := t.TempDir(), t.TempDir()
	says := func(word string) string { return "package main\n\nfunc init() { print(\"" + word + " \") }\n" }
	for name, text := range map[string]string{
		"go.mod":         "module example.org/m\n\ngo 1.27\n",
		"a_linux.go":     says("linux"),
		"b.go":           "//go:build linux || freebsd\n\n" + says("tagged"),
		"c.go":           "//go:build unix && !linux\n\n" + says("other"),
		"d_darwin.go":    says("darwin"),
		"e_windows.go":   says("windows"),
		"f.go":           "//go:build !unix\n\n" + says("not unix"),
		"h_linux.go":     "//go:build slow\n\n" + says("slow"),
		"sub/go.mod":     "module example.org/sub\n",
		"sub/g_linux.go": "not Go",
		"main.go": `package main

import (
	"os"
	"runtime"
)

func main() {
	const system = runtime.GOOS
	_, err := os.Stat("/proc/self")
	_, _, line, _ := runtime.Caller(0)
	println(system, os.Getpagesize(), os.IsNotExist(err), "runtime.GOOS", line)
}
`,
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	if err := run(root, out); err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(out, "overlay.json")
	got, err := exec.Command("go", "run", "-C", root, "-tags", "slow", "-overlay", overlay, ".").CombinedOutput()
	if want := "other darwin darwin 16384 true runtime.GOOS 11\n"; err != nil || string(got) != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	if text, err := os.ReadFile(overlay); err != nil || strings.Contains(string(text), "g_linux") {
		t.Errorf("the overlay changes another module: %s, %v", text, err)
	}
}
