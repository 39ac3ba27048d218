package swarm

import sp "github.com/liap-tui/savepoint"

// extras are the values of a game that depend on the release that reads it. Any of them may be
// unknown; see reading.go.
type extras struct {
	Score int64 // counts the moves; with the feature "lossy", Down drops it
	Badge int64 // in a field that only the update has
	Medal int64 // in a registered type that only the update has
}

// unknown stands for a value that the model cannot predict. It equals every other.
const unknown = -1

func (x *extras) values() [3]*int64 { return [...]*int64{&x.Score, &x.Badge, &x.Medal} }

func (x extras) equal(other extras) bool {
	for i, a := range x.values() {
		if b := other.values()[i]; *a != *b && *a != unknown && *b != unknown {
			return false
		}
	}
	return true
}

// after returns the values after a move. revised selects the rules of the update.
func (x extras) after(mv move, revised bool) (extras, error) {
	points := int64(1)
	switch {
	case mv.Name == "double" && revised:
		points = 2
	case mv.Name == "dare" && !revised:
		return x, errRule
	case mv.Name == "badge":
		x.Badge = mv.N
	case mv.Name == "medal":
		x.Medal = mv.N
	}
	if x.Score != unknown {
		x.Score += points
	}
	return x, nil
}

// A holder is the form in which a release stores extras. It drops those that it has no place for.
type holder[X any] interface {
	get() extras
	with(extras) X
}

func hold[X holder[X]](x extras) (h X) { return h.with(x) }

// down returns what the Down of a migration makes of a holder.
func down[X holder[X]](h X, lossy bool) X {
	x := h.get()
	if lossy {
		x.Score = 0
	}
	return h.with(x)
}

// These are the holders. P is prize or newPrize.
type (
	plain[P any] struct {
		Score int64
		Prize P
	}
	badged[P any] struct {
		Score int64
		Prize P
		Badge int64
	}
)

func (h plain[P]) get() extras  { return extras{h.Score, 0, medalIn(h.Prize)} }
func (h badged[P]) get() extras { return extras{h.Score, h.Badge, medalIn(h.Prize)} }

func (plain[P]) with(x extras) plain[P]   { return plain[P]{x.Score, prizeOf[P](x)} }
func (badged[P]) with(x extras) badged[P] { return badged[P]{x.Score, prizeOf[P](x), x.Badge} }

// Types are registered for the entire process, so the previous release cannot lack a registration.
// Instead, it has an interface that the new type does not implement.
type (
	prize    interface{ isPrize() }
	newPrize interface{ isNewPrize() }
	ribbon   struct{ N int64 }
	medal    struct{ N int64 }
)

func (ribbon) isPrize()    {}
func (ribbon) isNewPrize() {}
func (medal) isNewPrize()  {}

func init() {
	sp.RegisterType("swarm.ribbon", ribbon{})
	sp.RegisterType("swarm.medal", medal{})
}

func medalIn(p any) int64 {
	m, _ := p.(medal)
	return m.N
}

func prizeOf[P any](x extras) (p P) {
	if x.Medal != 0 {
		p, _ = any(medal{x.Medal}).(P)
	}
	return p
}
