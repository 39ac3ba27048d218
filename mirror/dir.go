package mirror

import "github.com/liap-tui/savepoint/internal/sys/atomicfile"

// Dir returns a Mirror that stores values as files under the directory path, which is created when
// the first value is stored. Each file is replaced atomically: it is written under a temporary
// name, synced and renamed, and then the directory is synced. A write that is interrupted by a
// crash leaves the previous value in place.
//
// Use a different disk than the database's. Each value costs two syncs, and a mirror on the same
// disk is lost together with the database.
func Dir(path string) Mirror { return atomicfile.Store{Dir: atomicfile.Abs(path), Package: "mirror"} }
