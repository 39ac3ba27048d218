package savepointtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
)

// UpdateVariable is the name of an environment variable. If the variable is not empty, Golden
// writes the golden file for the kind's current version.
const UpdateVariable = "SAVEPOINT_UPDATE"

// goldenDir is the directory of the golden files, relative to the test's directory.
var goldenDir = filepath.Join("testdata", "savepoint")

// Golden compares a kind's stored format with the golden files
// testdata/savepoint/KIND-VERSION.json, one for each version that was ever used. It fails the test
// in these cases:
//
//   - A state or an event in one of the files can no longer be read, even with the kind's
//     migrations, or loses a field. The same would happen to machines on disk.
//   - A state or an event is encoded differently than in the file for the current version, although
//     all data in that file can still be read. Raise Kind.Version. If no database contains data of
//     the current version yet, you can instead rewrite the file by running the test with
//     SAVEPOINT_UPDATE=1.
//   - There is no file for the current version. Run the test with SAVEPOINT_UPDATE=1 and commit the
//     file with the test.
//
// Each file holds one state, and one event for each entry in Kind.Events, with all fields set to
// generated values. An event in samples replaces the generated event of the same type. Pass a
// sample for any event that cannot be encoded with the generated values.
func Golden[S any](t testing.TB, k savepoint.Kind[S], samples ...savepoint.Event[S]) {
	t.Helper()
	now, err := sample(k, samples)
	if err != nil {
		t.Errorf("savepointtest: golden %q: %v", k.Name, err)
		return
	}
	files, err := goldenFiles(k.Name)
	if err != nil {
		t.Errorf("savepointtest: golden %q: %v", k.Name, err)
		return
	}
	name := filepath.Join(goldenDir, goldenName(k.Name)+now.Version+".json")
	if os.Getenv(UpdateVariable) != "" {
		if err := now.write(name); err != nil {
			t.Errorf("savepointtest: golden %q: %v", k.Name, err)
			return
		}
		if !slices.Contains(files, name) {
			files = append(files, name)
		}
	}
	if !slices.Contains(files, name) {
		t.Errorf("savepointtest: golden %q: %s does not exist: run the test with %s=1 and commit the file", k.Name, name, UpdateVariable)
	}
	for _, file := range files {
		old, err := readGolden(file)
		if err != nil {
			t.Errorf("savepointtest: golden %q: %v", k.Name, err)
			continue
		}
		lost := survives(k, old)
		for _, p := range lost {
			t.Errorf("savepointtest: golden %q: data stored by version %s is not preserved: %s (%s)", k.Name, old.Version, p, file)
		}
		if file != name || len(lost) > 0 {
			continue
		}
		for _, p := range old.differs(now) {
			t.Errorf("savepointtest: golden %q: %s. Old data can still be read, but raise Kind.Version above %s, or run the test with %s=1 if no database has that version yet", k.Name, p, old.Version, UpdateVariable)
		}
	}
}

// golden is the contents of a golden file.
type golden struct {
	Kind    string
	Version string
	State   goldenValue
	Events  map[string]goldenValue
}

// goldenValue is one encoded value, as bytes and as a human-readable document.
type goldenValue struct {
	Document any
	Bytes    []byte
}

// goldenName returns the prefix of a kind's file names, escaped so that it is valid on every file
// system.
func goldenName(kind string) string {
	var b strings.Builder
	for _, c := range []byte(kind) {
		if (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String() + "-"
}

// goldenFiles returns a kind's golden files, sorted by name.
func goldenFiles(kind string) (files []string, err error) {
	entries, err := os.ReadDir(goldenDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), goldenName(kind)) && strings.HasSuffix(e.Name(), ".json") {
			files = append(files, filepath.Join(goldenDir, e.Name()))
		}
	}
	return files, nil
}

func readGolden(name string) (*golden, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	g := &golden{}
	if err := json.Unmarshal(b, g); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return g, nil
}

func (g *golden) write(name string) error {
	b, err := json.MarshalIndent(g, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(goldenDir, 0o777); err != nil {
		return err
	}
	return os.WriteFile(name, append(b, '\n'), 0o666)
}

// sample returns the golden data for the current version of the kind.
func sample[S any](k savepoint.Kind[S], given []savepoint.Event[S]) (*golden, error) {
	version := k.Version
	if version == (savepoint.Version{}) {
		version = savepoint.V(1, 0, 0)
	}
	g := &golden{Kind: k.Name, Version: version.String(), Events: map[string]goldenValue{}}
	var err error
	if g.State, err = encoded(filled(reflect.TypeFor[S]())); err != nil {
		return nil, fmt.Errorf("encode a generated sample of the state: %w", err)
	}
	for name, proto := range k.Events {
		typ := reflect.TypeOf(proto)
		v := filled(typ)
		for _, ev := range given {
			if reflect.TypeOf(ev) == typ {
				v = reflect.ValueOf(ev)
			}
		}
		if g.Events[name], err = encoded(v); err != nil {
			return nil, fmt.Errorf("event %q: %w: pass a sample of it to Golden", name, err)
		}
	}
	return g, nil
}

func encoded(v reflect.Value) (g goldenValue, err error) {
	if g.Bytes, err = codec.Marshal(v.Interface()); err != nil {
		return g, err
	}
	doc, err := codec.Document(g.Bytes)
	if err != nil {
		return g, err
	}
	g.Document = readable(doc)
	return g, nil
}

// readable converts a document into one that can be encoded as JSON. The result is only for people
// to read.
func readable(doc any) any {
	switch v := doc.(type) {
	case map[string]any:
		out := map[string]any{}
		for k, e := range v {
			out[k] = readable(e)
		}
		return out
	case map[int64]any:
		out := map[string]any{}
		for k, e := range v {
			out[strconv.FormatInt(k, 10)] = readable(e)
		}
		return out
	case map[uint64]any:
		out := map[string]any{}
		for k, e := range v {
			out[strconv.FormatUint(k, 10)] = readable(e)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = readable(e)
		}
		return out
	}
	return doc
}

// differs returns the format differences between g and the kind's current golden data.
func (g *golden) differs(now *golden) (problems []string) {
	note := func(what string, old, now goldenValue) {
		a, err := codec.Document(old.Bytes)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s: %v", what, err))
			return
		}
		b, err := codec.Document(now.Bytes)
		if err != nil {
			problems = append(problems, fmt.Sprintf("%s: %v", what, err))
			return
		}
		if !codec.Equal(a, b) {
			problems = append(problems, fmt.Sprintf("%s has a different schema: %s", what, strings.Join(codec.Diff(a, b, 5), ", ")))
		}
	}
	note("the state", g.State, now.State)
	for _, name := range slices.Sorted(maps.Keys(now.Events)) {
		if old, ok := g.Events[name]; ok {
			note(fmt.Sprintf("event %q", name), old, now.Events[name])
		} else {
			problems = append(problems, fmt.Sprintf("event %q is new", name))
		}
	}
	return problems
}
