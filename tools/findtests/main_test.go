package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

const sample = `package p

func TestDirect(t *T)   { slow() }
func TestHelper(t *T)   { outer() }
func TestVariable(t *T) { _ = sizes }
func TestMethod(t *T)   { new(rig[int]).run() }
func TestMember(t *T)   { t.outer() }
func TestOther(t *T)    { _ = 1 }
func TestMain(m *M)     { slow() }

func outer() { inner() }
func inner() { slow(); outer() }

var sizes = slow()
var _ = slow()

type rig[S any] struct{}

func (*rig[S]) run() { slow() }
`

func TestArguments(t *testing.T) {
	with, without := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(with, "p_test.go"), []byte(sample), 0o600); err != nil {
		t.Fatal(err)
	}
	slow := regexp.MustCompile(`slow\(`)
	for direct, run := range map[bool]string{
		true:  "-run=^(TestDirect)$",
		false: "-run=^(TestDirect|TestHelper|TestMethod|TestVariable)$",
	} {
		got, err := arguments(slow, direct, "", []string{without, with})
		if want := []string{run, with}; err != nil || !slices.Equal(got, want) {
			t.Errorf("direct=%v: got %q, %v; want %q", direct, got, err, want)
		}
	}
	if got, err := arguments(slow, false, "", []string{without}); err == nil {
		t.Errorf("no test matches: got %q, want an error", got)
	}
	if got, err := arguments(slow, false, "", []string{with, filepath.Join(with, "gone")}); err == nil {
		t.Errorf("a directory is missing: got %q, want an error", got)
	}
}

func TestArguments_Rest(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a_test.go": sample,
		"b_test.go": "//go:build slow\n\npackage p\nfunc TestTagged(t *T) {}\nfunc TestSelected(t *T) { outer() }\nfunc helper() {}",
		"c_test.go": "//go:build (linux || darwin) && slow\n\npackage p\nfunc FuzzTagged(f *F) {}",
		"d_test.go": "//go:build slower\n\npackage p\nfunc TestOtherTag(t *T) {}",
		"e_test.go": "package p\nconst text = `\n//go:build slow\n`\nfunc TestQuoted(t *T) {}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	slow := regexp.MustCompile(`slow\(`)
	got, err := arguments(slow, false, "slow", []string{dir})
	if want := []string{"-run=^(FuzzTagged|TestTagged)$", dir}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if got, err := arguments(slow, false, "absent", []string{dir}); err == nil {
		t.Errorf("no file has the tag: got %q, want an error", got)
	}
}
