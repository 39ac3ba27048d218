package registration

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// This file checks that stored values which a kind can decode also mean what the kind takes them
// to mean.

// constantsOf returns the constants in a kind's state and events.
func constantsOf(k *core.Kind) kindnote.Constants {
	integers := map[string]map[reflect.Type][]string{}
	switch {
	case k.Untyped():
	case k.Patched != nil:
		integers[""] = k.Patched.Codec.Integers()
	default:
		integers[""] = codec.Integers(k.StateType)
		for name, t := range k.Events {
			integers[name] = codec.Integers(t.GoType)
		}
	}
	return kindnote.NewConstants(k.PackedVersion, integers)
}

// checkConstants rejects a kind in which a constant has another number than in the stored data.
//
// The constants of an executable are fixed. If its names differ after a restart or a failed handover,
// String reads them from a table that changes. Only the process that has introduced the program
// compares them again, because that is how a test plays several releases.
func (c *checker) checkConstants(ctx context.Context, k *core.Kind, n *kindnote.Note) ([]string, error) {
	programs, err := kindnote.ReadPrograms(ctx, c.db.Notes, k.StoredName)
	if err != nil {
		return nil, err
	}
	restarted := slices.Contains(programs.Accepted, c.program) && (c.db.HandedOver || !programs.IntroducedHere())
	return c.unlessEmpty(ctx, k, n.MovedConstants(c.constants, readerOf(k).readsUnchanged, restarted)), nil
}

// checkNewFields rejects a kind whose New gives a value to a field that the previous release lacked,
// because stored machines would have zero instead. A migration of the state decides what they have.
func (c *checker) checkNewFields(ctx context.Context, k *core.Kind, n *kindnote.Note) ([]string, error) {
	if k.Patched != nil || c.probe != nil {
		return nil, nil
	}
	all := n.Successions(ownShapes(k), readerOf(k).readsUnchanged)
	i := slices.IndexFunc(all, func(s kindnote.Succession) bool { return s.Now.Event == "" })
	if i < 0 {
		return nil, nil
	}
	changes, _ := codec.CompareShapes(all[i].Previous.Text, all[i].Now.Text) // checkFields reports an error.
	changes = slices.DeleteFunc(changes, func(c codec.Change) bool { return c.What != codec.Added })
	if len(changes) == 0 {
		return nil, nil
	}
	set := initialized(k)
	var fields []string
	for _, change := range changes {
		if set[change.Path] {
			fields = append(fields, change.Path)
		}
	}
	if fields == nil {
		return nil, nil
	}
	return c.unlessEmpty(ctx, k, []string{fmt.Sprintf(
		"the state: New sets %s, which stored machines lack, and would load as zero: raise Kind.Version, and add a migration of the state whose Up sets the values, or returns its argument if zero is meant",
		strings.Join(fields, ", "))}), nil
}

// initialized returns the fields to which New gives a value. If New fails, the first write of a new
// machine reports that.
func initialized(k *core.Kind) map[string]bool {
	b, err := k.EncodeInitial()
	if err != nil {
		return nil
	}
	st, err := k.Decode(b)
	if err != nil {
		return nil
	}
	return codec.NonZeroFields(k.Value(st))
}
