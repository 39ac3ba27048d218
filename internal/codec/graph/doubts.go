package graph

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

// A doubt is a reason why a value probably does not come back intact. Unlike a problem, it does not
// keep a stored value from being read.

// convertAdvice is the remedy that works for any type.
func convertAdvice(t reflect.Type) string {
	return fmt.Sprintf("convert the %v to a plain type with keep.Convert in Kind.Conversions", t)
}

// storeAdvice is the remedy for a t that cannot be stored because pkg is foreign. It does not offer
// Kind.Packages for the standard library, whose unexported fields change with Go's version, and
// often describe the running process, as in time.Local.
func storeAdvice(pkg string, t reflect.Type) string {
	if inStandardLibrary(pkg) {
		return convertAdvice(t)
	}
	return fmt.Sprintf("list %q in Kind.Packages to store its fields, or %s", pkg, convertAdvice(t))
}

// inStandardLibrary reports whether an import path belongs to none of the program's modules, and
// begins without a domain name. A module that is replaced by a directory may lack one too.
func inStandardLibrary(pkg string) bool {
	if info, ok := debug.ReadBuildInfo(); ok {
		if slices.ContainsFunc(info.Deps, func(m *debug.Module) bool { return within(pkg, m.Path) }) {
			return false
		}
	}
	first, _, _ := strings.Cut(pkg, "/")
	return !strings.Contains(first, ".")
}

// Doubts returns the doubts that the type shows. Each is a sentence that also says what to do.
func (c *Codec) Doubts() []string {
	doubts := c.doubtsIn(c.root)
	for _, name := range slices.Sorted(maps.Keys(c.rules.unforced)) {
		doubts = append(doubts, fmt.Sprintf("%s has a keep tag, but is skipped because it cannot be stored: remove the tag, or fix this: %s", name, c.rules.unforced[name]))
	}
	return doubts
}

// deferDoubts sets plan.doubts for the types of which a game may never store a value: those that an
// empty interface may hold, and those of external values.
func (c *Codec) deferDoubts() {
	known := c.doubtsIn(c.root)
	for t, p := range c.plans {
		if p.external || c.concrete[t] != nil {
			p.doubts = slices.DeleteFunc(c.doubtsIn(p), func(doubt string) bool { return slices.Contains(known, doubt) })
		}
	}
}

// doubtsIn returns the doubts about a value of start's type, without the deferred ones in it.
func (c *Codec) doubtsIn(start *plan) (doubts []string) {
	report := func(format string, args ...any) { doubts = append(doubts, fmt.Sprintf(format, args...)) }
	c.walk(start, func(s site, p *plan) bool {
		entry := cmp.Or(s.entry, s.typ, p.typ)
		switch pkg := p.typ.PkgPath(); {
		case p.external && p != start, p.op == opInterface && p.typ.NumMethod() == 0:
			return false
		case p.op == opLeaf:
			if lost := p.leaf.NeverRestored(); lost != "" {
				report("%s is a %v, whose encoding methods do not restore its field %s, so a save would fail: %s; to omit the field, list %q in Kind.Skip", s, p.typ, lost, storeAdvice(pkg, entry), s.own)
			}
		case p.op == opStruct && (pkg == "unique" || pkg == "weak"):
			report("%s is a %v, which means nothing in another process: %s, or list %q in Kind.Skip", s, p.typ, convertAdvice(p.typ), s.own)
		case p.op == opStruct:
			for _, f := range p.skipped {
				if name := p.name + "." + f.goName; (f.private || s.private) && (f.reason == reasonFunction || f.reason == reasonChannel) && c.rules.other(p.pkg) {
					report("%s, through %s, is a %s that only its own package can set, so it would be nil after a load: %s, or list %q in Kind.Skip if nil does no harm or Kind.Attach repairs it", name, s.own, f.reason, convertAdvice(entry), name)
				}
			}
		}
		return true
	})
	slices.Sort(doubts)
	return slices.Compact(doubts)
}

// warnings reports the locks that a load cannot restore.
type warnings struct {
	report   func(text string) // nil until SetWarnings is called
	reported sync.Map
}

// SetWarnings makes c call report once for each field that no longer shares its lock after a load.
// It must be called before the Codec is in use.
func (c *Codec) SetWarnings(report func(text string)) { c.warnings.report = report }

func (c *Codec) warn(text string) {
	if w := &c.warnings; w.report != nil {
		if _, done := w.reported.LoadOrStore(text, true); !done {
			w.report(text)
		}
	}
}

// checkDoubts fails if the value at a has a type whose doubts were deferred.
func (e *encoder) checkDoubts(p *plan, a address) {
	if len(p.doubts) > 0 {
		e.fail(a, fmt.Errorf("would not come back intact: %s", p.doubts[0]))
	}
}

// checkPrecision fails if the leaf at a, whose encoding is b, would lose its precision.
func (e *encoder) checkPrecision(p *plan, a address, b []byte) {
	if lost := p.leaf.LostPrecision(b, a.pointer(p.typ)); lost != "" {
		e.fail(a, fmt.Errorf("is a %v, whose encoding methods lose its %s, so later results would differ: %s, or list %q in Kind.Packages", p.typ, lost, convertAdvice(p.typ), p.typ.PkgPath()))
	}
}
