package savepoint

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file checks which stored fields a kind would lose, or would take for fields of its own.

func (o *Options) acceptance() kindnote.Acceptance {
	return kindnote.Acceptance{All: o.AcceptLostFields, Named: o.AcceptLossOf}
}

// checkFields rejects a kind that would lose fields that may be stored in the file.
func (r *kindRegister) checkFields(_ context.Context, u *kind, n *kindnote.Note) (problems []string, err error) {
	lost, err := n.LostFields(u.readsUnchanged, u.fields.Without)
	if err != nil {
		return nil, err
	}
	for _, f := range lost {
		if f.What != codec.Gone || !r.acceptLoss(u, f.String(), "type", f.From) {
			problems = append(problems, f.Problem())
		}
	}
	inMessages, err := n.LostMessageFields(u.readsMessages, u.fields.Without)
	for _, f := range inMessages {
		if !r.acceptLoss(u, f.Path, "name", f.Name) {
			problems = append(problems, f.Problem()+ifRollback)
		}
	}
	return problems, err
}

// ifRollback ends a problem about a lost field that may have been either removed by this release or
// added by a newer one.
const ifRollback = "; if this is a rollback, " + kindnote.RollbackAdvice

// acceptLoss records that a kind lacks a stored field, and reports whether the operator has
// accepted that. If so, it lets the kind drop the field, and logs the consequences with attrs.
func (r *kindRegister) acceptLoss(u *kind, field string, attrs ...any) bool {
	u.fields.Lost = appendNew(u.fields.Lost, field)
	waived, why := u.fields.Waiver.Field(field), "AcceptLossOf is set"
	switch {
	case waived:
		why = "the command rollback has accepted that"
	case !r.accepted.Covers(u.name, field):
		return false
	case r.accepted.Blanket(u.name):
		why = "AcceptLostFields is set"
	}
	u.fields.Without[field], u.fields.Lossy = true, true
	key, text := "field", "this release lacks a stored field; "+why+", so machines lose the field at their next write"
	if !u.isField(field) {
		key, text = "name", "this release lacks a registered type or external value; "+why+", so it loads as nil, and machines lose it at their next write"
	}
	if u.patched == nil && u.strategy.keepsEvents() && !waived {
		text += ", and replays are wrong if the newer Apply used it"
	}
	r.log.Warn(text, append([]any{"kind", u.name, key, field}, attrs...)...)
	return true
}

// completeAdvice adds the setting that accepts all of a kind's lost fields to the last problem that
// suggests accepting one. If the kind would not start with that setting, it removes the suggestions.
func (r *kindRegister) completeAdvice(u *kind, problems []string) {
	for i, problem := range slices.Backward(problems) {
		if u.fields.LacksEvent {
			problems[i] = strings.Replace(problem, kindnote.RollbackAdvice, kindnote.CommandAdvice, 1)
		} else if strings.HasSuffix(problem, kindnote.RollbackAdvice) {
			problems[i] += r.accepted.Advice(u.name, u.fields.Lost)
			return
		}
	}
}

// newerMinor returns the error for machines of a newer minor version. To find the fields that the
// operator would have to accept, it changes u, which must not be registered afterwards.
func (r *kindRegister) newerMinor(ctx context.Context, u *kind, n *kindnote.Note, stored Version) error {
	u.fields.Accept = true
	// The version is the reason to report. Any others follow once it is accepted.
	_, _ = r.checkEvents(ctx, u, n)
	_, _ = r.checkFields(ctx, u, n)
	_, _ = r.checkGraphs(ctx, u, n)
	advice := kindnote.CommandAdvice
	if !u.fields.LacksEvent {
		advice = kindnote.RollbackAdvice + " of any added fields" + r.accepted.Advice(u.name, u.fields.Lost)
	}
	return fmt.Errorf("%w: the data has version %s, but the application has %s: to roll back, %s", ErrNewer, stored, u.version, advice)
}

// checkSuccession compares a kind with the previous release. It rejects fields that take the names
// of retired ones, and records the new losses that a blanket acceptance hides. It must run before
// any loss is accepted.
func (r *kindRegister) checkSuccession(ctx context.Context, u *kind, n *kindnote.Note) (problems []string, err error) {
	if u.untyped() {
		return nil, nil
	}
	for _, s := range n.Successions(u.ownShapes(), u.readsUnchanged) {
		if r.accepted.Blanket(u.name) {
			for _, field := range slices.DeleteFunc(u.goneSince(s.Previous), s.Accepted) {
				u.fields.Hidden = appendNew(u.fields.Hidden, field)
			}
		}
		what := "the state"
		if s.Now.Event != "" && s.Now.Event != record.GraphShape {
			what = fmt.Sprintf("event %q", s.Now.Event)
		}
		for _, field := range slices.DeleteFunc(u.reusedIn(&s), s.Accepted) {
			problems = append(problems, fmt.Sprintf("%s: the new field %s would get the stored values of an earlier field of that name: "+
				"choose a different name, or add a migration of %[1]s", what, field))
		}
	}
	if len(problems) > 0 && !r.shared && r.isEmpty(ctx, u) {
		return nil, nil
	}
	return problems, nil
}

// reusedIn returns the new fields that would be decoded from retired ones. A shape that cannot be
// read is left for the other checks to report.
func (k *kind) reusedIn(s *kindnote.Succession) (fields []string) {
	for _, earlier := range s.Earlier {
		var paths []string
		if s.Now.Event == record.GraphShape {
			if _, t := k.readsUnchanged("", earlier.Versions[0]); t != nil {
				paths, _ = k.patched.Codec.ReusedFields(earlier.Text, s.Previous.Text)
			}
		} else if !strings.HasPrefix(s.Now.Event, record.MessagesShape) { // Messages store no names.
			paths, _ = codec.ReusedFields(earlier.Text, s.Previous.Text, s.Now.Text)
		}
		for _, path := range paths {
			fields = appendNew(fields, s.Field(path))
		}
	}
	return fields
}

// goneSince returns the fields of a shape with one version that the kind would lose. A shape that
// cannot be read is left for the other checks to report.
func (k *kind) goneSince(s kindnote.Shape) (fields []string) {
	if s.Event == record.GraphShape {
		losses, _ := k.graphLosses(s.Versions[0], []string{s.Text})
		for _, loss := range losses {
			if loss.Severity == graph.Fatal {
				fields = append(fields, loss.Name)
			}
		}
		return fields
	}
	n := kindnote.Note{Shapes: []kindnote.Shape{s}}
	lost, _ := n.LostFields(k.readsUnchanged, k.fields.Without)
	for _, f := range lost {
		fields = append(fields, f.String())
	}
	inMessages, _ := n.LostMessageFields(k.readsMessages, k.fields.Without)
	for _, f := range inMessages {
		fields = append(fields, f.Path)
	}
	return fields
}
