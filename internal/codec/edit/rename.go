package edit

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Renamed returns what a path in the state was has become in now, where map keys may have been
// replaced. The result is empty if now lacks its place. If ok is false as well, that place may have
// got a key that cannot be determined. Steps that was itself lacks remain as they are.
func Renamed(path string, was, now []byte) (renamed string, ok bool) {
	old, _, err := fieldpath.CutAssignment(path)
	if err != nil {
		return "", true
	}
	steps := slices.Clone(old)
	for n := range steps {
		if lookup(was, old[:n+1], false).value == nil {
			break
		}
		if lookup(now, steps[:n+1], false).value != nil {
			continue
		}
		before, after := keysOf(lookup(was, old[:n], true).value), keysOf(lookup(now, steps[:n], true).value)
		added := slices.DeleteFunc(slices.Clone(after), func(key any) bool { return slices.Contains(before, key) })
		if len(added) != 1 || len(before) != len(after) {
			return "", len(added) == 0
		}
		_, isString := added[0].(string)
		steps[n] = fieldpath.Step{Name: fmt.Sprint(added[0]), Bracketed: true, Quoted: isString}
	}
	if slices.Equal(steps, old) {
		return path, true
	}
	return steps.String(), true
}

// Surviving returns a copy of paths, in which those are empty that have a value in stored but not
// in current, the same state as another type encodes it.
func Surviving(paths []string, stored, current []byte) []string {
	paths = slices.Clone(paths)
	for i, path := range paths {
		if Value(current, path) == nil && Value(stored, path) != nil {
			paths[i] = ""
		}
	}
	return paths
}

// keysOf returns the keys of an encoded map, or nil for any other value.
func keysOf(b []byte) (keys []any) {
	if m := reflect.ValueOf(decode(b)); m.Kind() == reflect.Map {
		for _, key := range m.MapKeys() {
			keys = append(keys, key.Interface())
		}
	}
	return keys
}

// Names returns the field names, keys and indexes in a path.
func Names(path string) []string {
	steps, _, _ := fieldpath.CutAssignment(path)
	return steps.Names()
}
