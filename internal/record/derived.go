package record

import (
	"encoding/binary"
	"slices"

	"github.com/liap-tui/savepoint/internal/wire"
)

// Derived is the phase and the labels that one version of a kind has computed for a machine that it
// did not write. It is a cache: other versions ignore it, and the next record removes it.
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

// appendField adds d to the fields of a head, unless d is nil.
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

// parseDerived returns nil if value is malformed.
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
