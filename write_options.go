package savepoint

import (
	"strings"
)

// A WriteOption adds metadata to a write, such as who made it and why, or a condition. An option
// that does not apply to a call is ignored, unless the call's documentation says otherwise.
type WriteOption interface{ set(*writeOptions) }

// By sets Meta.Actor of the written records: who made the change, such as a player's ID.
func By(actor string) WriteOption {
	actor = strings.Clone(actor)
	return optionFunc(func(o *writeOptions) { o.actor = actor })
}

// IfSeq makes the write fail with a *ConflictError unless the machine's latest record has this seq.
// Records that are queued but not yet durable count too. IfSeq(0) requires that the machine does
// not exist.
func IfSeq(seq uint64) WriteOption {
	return optionFunc(func(o *writeOptions) { o.ifSeq, o.hasIfSeq = seq, true })
}

// MustExist makes the write fail with ErrNotFound if the machine does not exist or is deleted, so
// that a mistyped ID does not create a new machine.
func MustExist() WriteOption {
	return optionFunc(func(o *writeOptions) { o.mustExist = true })
}

// Key makes the write idempotent. A second write to the machine with the same key and the same
// content stores nothing, and returns the result of the first with Head.Repeated set. If the
// content differs, the write fails with ErrKeyReused. Update callbacks cannot be compared, so a
// second Update with the same key always counts as a repeat of the first. A machine remembers its
// last 256 keys, and also the latest key of each actor (see [By]), until more than 1,024 other
// actors have written since. For writes to several machines, see [DB.Update].
//
// Keys survive a restart. A refused write does not use up its key. The key is checked before
// [IfSeq], so a retry does not conflict with its own first attempt.
//
// All writers of a machine share its keys, so include the player in the key, as in "ann/17". If
// both writes are given an actor with [By] and the actors differ, the second fails with
// ErrKeyReused, whatever its content.
//
// A repeat is recognized after a release has renamed the event or added fields to it. The added
// fields are not compared. After other changes, such as a migration that converts the event's
// values, it is recognized for as long as the first write's record is in the log, and otherwise
// fails with ErrKeyReused. A repeat can also fail in that way after a rollback that changes the
// event. In either case it stores nothing.
//
// Deleting a machine resets its keys: after a Delete, a write with an earlier key creates the
// machine again, unless it has [MustExist]. Only the key of the Delete itself is remembered, so
// that a late retry of the Delete does not delete the new machine.
func Key(key string) WriteOption {
	key = strings.Clone(key) // The machine remembers it, and some web frameworks reuse its memory.
	return optionFunc(func(o *writeOptions) { o.key = key })
}

// NoWait makes the write fail with ErrBusy instead of waiting when the database's queue of pending
// writes is full; see Options.Queue.
func NoWait() WriteOption {
	return optionFunc(func(o *writeOptions) { o.noWait = true })
}

// Because records the reason for a write, for readers of the history. It sets Meta.Because in the
// write's records, or SnapshotInfo.Reason for [Store.Snapshot]. Under SnapshotOnly, which keeps no
// records, the reason becomes the Reason of the snapshot that the write stores. With that strategy,
// this option also makes [Store.Go] store its snapshot immediately instead of later.
func Because(reason string) WriteOption {
	reason = strings.Clone(reason)
	return optionFunc(func(o *writeOptions) { o.because = reason })
}

// Cause records what caused the write, for example another event.
func Cause(cause string) WriteOption {
	cause = strings.Clone(cause)
	return optionFunc(func(o *writeOptions) { o.cause = cause })
}

// Correlation records what the write belongs to, for example a request.
func Correlation(id string) WriteOption {
	id = strings.Clone(id)
	return optionFunc(func(o *writeOptions) { o.correlation = id })
}

// Tag adds tags to the records, or to a snapshot. A snapshot with tags is never
// pruned.
func Tag(tags ...string) WriteOption {
	own := make([]string, len(tags))
	for i, tag := range tags {
		own[i] = strings.Clone(tag)
	}
	return optionFunc(func(o *writeOptions) { o.tags = append(o.tags, own...) })
}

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
	if o.derived = o.origin == 0; o.derived {
		o.origin = OriginUser
		if strings.HasPrefix(o.actor, "system") {
			o.origin = OriginSystem
		}
	}
}

type optionFunc func(*writeOptions)

func (f optionFunc) set(o *writeOptions) { f(o) }
