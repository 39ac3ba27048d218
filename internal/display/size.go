package display

import "github.com/liap-tui/savepoint"

// RecordSize estimates the bytes of memory that a record occupies, whose event is a document.
func RecordSize(r *savepoint.AnyRecord) int {
	const fixed = 1024 // its Meta, and the map of its event
	return fixed + sizeOf(r.Event) + len(r.Because) + len(r.Error) + len(r.Report)
}

// ChangesSize estimates the bytes of data in changes.
func ChangesSize(changes []Change) (size int) {
	for _, c := range changes {
		size += len(c.Line) + sizeOf(c.old) + sizeOf(c.now)
	}
	return size
}

// sizeOf estimates the bytes of memory that a document occupies.
func sizeOf(doc any) int {
	size := 16 // of an interface
	switch v := doc.(type) {
	case string:
		size += len(v)
	case []byte:
		size += len(v)
	case []any:
		for _, e := range v {
			size += sizeOf(e)
		}
	case map[string]any:
		size += entriesSize(v)
	case map[int64]any:
		size += entriesSize(v)
	case map[uint64]any:
		size += entriesSize(v)
	}
	return size
}

func entriesSize[K comparable](m map[K]any) (size int) {
	for key, e := range m {
		size += sizeOf(key) + sizeOf(e)
	}
	return size
}
