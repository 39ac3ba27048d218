package keep

import (
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/run/sampling"
)

// sharing finds the values that several games point to, and that Kind.External does not name.
type sharing struct {
	samples sampling.Counter
	seen    graph.Sharing
}

// due reports whether to examine a struct's nth save. Only a few saves of each struct count as the
// first calls, so that one game does not use them all up.
func (s *sharing) due(n uint64) bool {
	return (n&(n-1) == 0 && sampling.KeepSaves.First(&s.samples)) || sampling.KeepSaves.Draw()
}

// warnOfSharing logs, once for each field, that a game points to a value of another game.
func (s *store) warnOfSharing(id string, game any) {
	for _, v := range s.typ.sharing.seen.Find(s.typ.codec, id, game) {
		s.bridge.Logger().Warn("several games point to the same value, but each will be loaded with its own copy, and a repair of one changes all: "+
			"name the value in Kind.External, unless it has moved from one game to the other or a copy will do",
			"kind", s.typ.Name, "field", v.Path, "id", id, "other", v.Other)
	}
}
