package verification

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// Only the report that Verify returns has the values of a state. What any other Verifier finds ends
// in the log, in Health or in the error of a handover, which no purge erases and no key protects.

// disclose returns the differences between two states as this Verifier may report them.
func (v *Verifier) disclose(how []string) []string {
	if v.strict || len(how) == 0 {
		return how
	}
	return codec.Places(kindnote.ShapeOf(v.Kind.StateType), how)
}

// differingLabels returns text to append to Verify's report of a stale head, or "" if the labels
// are up to date.
func (v *Verifier) differingLabels(seq uint64) string {
	want, err := feed.ListedAs(v.DB, v.Kind, seq, &v.Head, &v.replay.State)
	if err != nil || !want.LabelsDiffer(v.Kind.Catalog, &v.Head) {
		return ""
	}
	return fmt.Sprintf(" (the stored labels are %q, but Labels returns %q)", v.Head.Labels, want.Labels)
}
