package codec

import (
	"reflect"
	"sync"
)

// A settleVariant is the plan for settling a value of one registered type that is held in an
// interface.
type settleVariant struct {
	weight int64 // its encoded elements, with the map that names its type
	name   string
	plan   *settlePlan // nil if the type never needs settling
	below  int         // the nesting of the type, if plan is nil
	err    error       // why the type cannot be stored
	copies sync.Pool   // of pointers to the type
}

// variants returns the plans of the registered types that the planner's root type can hold.
func (all *settlePlanner) variants() map[reflect.Type]*settleVariant {
	if len(all.sites.variants) == 0 {
		return nil
	}
	plans := map[reflect.Type]*settleVariant{}
	for t, name := range all.sites.variants {
		v := &settleVariant{weight: 4 + inlineElements(t), name: name, err: checkVariant(t)}
		v.copies.New = func() any { return reflect.New(t).Interface() }
		if v.err == nil {
			v.plan = all.of(t)
			if v.plan == nil {
				v.below = heightOf(t)
			}
		}
		plans[t] = v
	}
	return plans
}

// iface settles the value of an interface with methods.
func (w *settling) iface(p *settlePlan, x slot) error {
	v := x.value(p.typ)
	if v.IsNil() {
		return nil
	}
	held := v.Interface()
	variant := w.variants[reflect.TypeOf(held)]
	if variant == nil {
		return w.fail("%v", unregisteredError(reflect.TypeOf(held)))
	}
	settled, changed, err := w.variant(variant, held)
	if changed && !w.keep {
		v.Set(reflect.ValueOf(settled))
		w.changed = true
	}
	return err
}

// variant is like settling.any, for a value of a registered type. It settles a copy of x, because a
// value in an interface cannot be modified.
func (w *settling) variant(v *settleVariant, x any) (settled any, changed bool, err error) {
	w.counted += v.weight
	if v.err != nil {
		return nil, false, w.fail("%v", v.err)
	}
	if err := w.enter(v.below); err != nil {
		return nil, false, err
	}
	if v.plan != nil {
		ptr := v.copies.Get()
		c := reflect.ValueOf(ptr)
		c.Elem().Set(reflect.ValueOf(x))
		outer := w.changed
		w.changed = false
		if w.repair != nil {
			w.push(step{name: variantPath(v.name)})
		}
		if err := w.walk(v.plan, target(c)); err != nil {
			return nil, false, err
		}
		w.pop()
		changed, w.changed = w.changed, outer
		if changed {
			x = c.Elem().Interface()
		}
		c.Elem().SetZero()
		v.copies.Put(ptr)
	}
	w.leave()
	return x, changed, nil
}

// revived returns what an any holds after the document d was stored in it and loaded again: maps
// that have the stored form of a registered type become values of that type.
func revived(d any) (v any, err error) {
	b, err := Marshal(d)
	if err == nil {
		err = Unmarshal(b, &v)
	}
	return v, err
}
