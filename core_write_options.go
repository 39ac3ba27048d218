package savepoint

import "strings"

// writeOptions are the options of one write.
type writeOptions struct {
	conditions
	actor, cause, correlation string
	tags                      []string
	origin                    Origin
	derived                   bool // origin was derived from actor
	because                   string
	assigned                  []string // see record.Envelope.Assigned
}

// conditions are the preconditions of a write. They apply to the entire write, so a single event in
// an Update cannot have its own.
type conditions struct {
	key              string
	ifSeq            uint64
	hasIfSeq, noWait bool
	mustExist        bool
}

// newWriteOptions returns the result of applying opts. The result may be shared, so the caller must
// not modify it.
func newWriteOptions(opts []WriteOption) *writeOptions {
	if len(opts) == 0 {
		return defaultWriteOptions
	}
	o := new(writeOptions)
	o.add(opts)
	return o
}

// defaultWriteOptions is the result for no options. It must not be changed.
var defaultWriteOptions = func() *writeOptions {
	o := new(writeOptions)
	o.add(nil)
	return o
}()

// add applies opts. Unless an option has set the origin explicitly, add then derives it from the
// actor: OriginSystem if the actor starts with "system", and otherwise OriginUser.
func (o *writeOptions) add(opts []WriteOption) {
	given := o.origin
	if o.derived {
		given = 0
	}
	o.origin = given
	for _, opt := range opts {
		if opt != nil {
			opt.set(o)
		}
	}
	o.derived = o.origin == 0
	if o.derived {
		o.origin = OriginUser
		if strings.HasPrefix(o.actor, "system") {
			o.origin = OriginSystem
		}
	}
}
