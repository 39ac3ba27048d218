package record

import (
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// AppendPaths appends the encoding of Envelope.Assigned to dst.
func AppendPaths(dst []byte, paths []string) []byte { return appendStrings(dst, paths) }

// ParsePaths decodes what AppendPaths has encoded. It returns nil if b is anything else.
func ParsePaths(b []byte) []string {
	r := wire.Reader{B: b}
	if paths := r.Strings(); !r.Bad && len(r.B) == 0 {
		return paths
	}
	return nil
}

// AssignedSize returns the size of the encoded paths in e.Assigned.
func (e *Envelope) AssignedSize() int {
	if len(e.Assigned) == 0 {
		return 0
	}
	return len(AppendPaths(nil, e.Assigned))
}

// IsRepairedState reports whether e holds a full state that the command set may have stored.
// Earlier releases stored no paths, so their records are recognized by their metadata, of which a
// redaction may have cleared the actor.
func (e *Envelope) IsRepairedState() bool {
	if e.Name != Replaced || e.Reason != Saved {
		return false
	}
	if len(e.Assigned) > 0 {
		return true
	}
	noMetadata := e.Key == "" && e.Cause == "" && e.Correlation == "" && len(e.Tags) == 0
	byAdmin := e.Actor == "" || e.Actor == ActorAdmin || strings.HasPrefix(e.Actor, ActorAdmin+":")
	return OriginName(e.Origin) == "admin" && noMetadata && byAdmin
}
