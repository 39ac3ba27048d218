package main

import "github.com/liap-tui/savepoint"

// renaming returns a migration from a version to the next major one, which renames a field.
// testdata/releases.sh also compiles this file into version 2 of the server.
func renaming(version savepoint.Version, before, after string) savepoint.Migration {
	rename := func(from, to string) func(savepoint.Doc) (savepoint.Doc, error) {
		return func(d savepoint.Doc) (savepoint.Doc, error) {
			d[to] = d[from]
			delete(d, from)
			return d, nil
		}
	}
	return savepoint.Migration{
		From: version, To: savepoint.V(version.Major+1, 0, 0),
		Up: rename(before, after), Down: rename(after, before),
	}
}
