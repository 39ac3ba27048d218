package record

import (
	"encoding/binary"
	"slices"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// Derived is a cache, stored in a machine's head, of the machine's phase and labels. The values
// were computed by the version of the kind that Derived.Version names, which is not the version
// that wrote the machine. Other versions ignore the cache. The machine's next record removes it.
type Derived struct {
	Version uint64
	Phase   string
	Labels  []string // nil if they are unknown
}

// Equal reports whether d and o contain the same values. o may be nil.
func (d *Derived) Equal(o *Derived) bool {
	return o != nil && d.Version == o.Version && d.Phase == o.Phase &&
		(d.Labels == nil) == (o.Labels == nil) && slices.Equal(d.Labels, o.Labels)
}

// appendField adds d to list, the extension fields of a head. It does nothing if d is nil.
func (d *Derived) appendField(list fieldList) fieldList {
	if d == nil {
		return list
	}
	b := appendString(binary.AppendUvarint(nil, d.Version), d.Phase)
	if d.Labels != nil {
		b = appendStrings(b, d.Labels)
	}
	return list.add(fieldDerived, b)
}

// parseDerived decodes the extension field that Derived.appendField wrote. It returns nil if value
// is malformed.
func parseDerived(value []byte) *Derived {
	r := wire.Reader{B: value}
	d := &Derived{Version: r.Uvarint(), Phase: r.String()}
	if len(r.B) > 0 {
		d.Labels = r.Strings()
	}
	if r.Bad {
		return nil
	}
	return d
}
