package main

import "github.com/liap-tui/savepoint"

// renaming returns a migration from a major version to the next one, which renames a field.
// testdata/releases.sh also compiles this file into version 2 of the server.
func renaming(major uint16, before, after string) savepoint.Migration {
	rename := func(from, to string) func(savepoint.Doc) (savepoint.Doc, error) {
		return func(d savepoint.Doc) (savepoint.Doc, error) {
			d[to] = d[from]
			delete(d, from)
			return d, nil
		}
	}
	return savepoint.Migration{
		From: savepoint.V(major, 0, 0), To: savepoint.V(major+1, 0, 0),
		Up: rename(before, after), Down: rename(after, before),
	}
}
