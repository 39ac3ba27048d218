package cli

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/jsonform"
	"github.com/liap-tui/savepoint/internal/record"
)

func redactCommand() *command {
	var r redaction
	return &command{name: "redact", args: "<file.db> <machine> <record...>", group: groupModify, summary: "erase fields or actors from a machine's records", opens: true, asks: true,
		text: `
Erase event fields or actors from the given records, for example to remove what
one player wrote while keeping the game. List every record that contains the
data, including saved states; "log -wide" shows them. Later states are
recomputed from the redacted records.

The fields of a saved state begin with "State.", such as State.Players.0. For
archived records, run "compact -undo" first. A machine cannot be redacted while
its log has records from another version of the kind. The old bytes remain in
backups, and in the file's free space until you run "vacuum".

Requires your kind's Go types; those of package document are built in.`,
		flags: func(f *flag.FlagSet) {
			f.Func("clear", "clear this event `field`, such as Text or Players.2.Name; may be repeated", func(path string) error {
				r.fields = append(r.fields, strings.Split(path, "."))
				return nil
			})
			f.BoolVar(&r.actor, "actor", false, "clear the actor, reason, cause, correlation ID, key, tags and error message")
		},
		run: func(ctx context.Context, c *call) error {
			var seqs []uint64
			for _, text := range c.args[2:] {
				seq, err := strconv.ParseUint(text, 10, 63)
				if err != nil || seq == 0 {
					return usageErrorf("redact: invalid record number %q", text)
				}
				seqs = append(seqs, seq)
			}
			if len(r.fields) == 0 && !r.actor {
				return usageErrorf("redact: specify what to erase with -clear or -actor")
			}
			return c.change(ctx, func(d *database, head savepoint.Head, _ machines) (string, error) {
				return r.look(ctx, d, head, seqs)
			}, func(head savepoint.Head, m machines) error {
				if err := m.redact(ctx, head.ID, seqs, r.change); err != nil {
					return err
				}
				if c.json {
					c.printJSON(map[string]any{"kind": head.Kind, "id": head.ID, "redacted": seqs})
				} else {
					fmt.Fprintf(c.out, "%s of %s/%s redacted\n", count(len(seqs), "record"), printable(head.Kind), printable(head.ID))
				}
				return nil
			})
		}}
}

// A redaction specifies what to remove from records.
type redaction struct {
	fields [][]string
	actor  bool
}

// look returns a description of the redaction, for the user to confirm. It returns an error if a
// record lacks one of the fields to clear, because the field's name is probably mistyped and the
// data would not be erased.
func (r *redaction) look(ctx context.Context, d *database, head savepoint.Head, seqs []uint64) (string, error) {
	what := fmt.Sprintf("These records of %s/%s will be redacted:\n", head.Kind, head.ID)
	for _, seq := range seqs {
		found := false
		for rec, err := range d.records(ctx, head, savepoint.EventRange{After: seq - 1, To: seq}) {
			if err == nil {
				found = true
				what += fmt.Sprintf("  %d %s %s: %s\n", seq, jsonform.EventName(&rec.Meta), rec.Actor, jsonform.Form{}.Append(nil, rec.Event))
				_, err = r.change(&rec.Meta, rec.Event)
			}
			if err != nil {
				return "", fmt.Errorf("record %d: %w", seq, err)
			}
		}
		if !found {
			if _, base, err := headOf(ctx, d.DB, head.Kind, head.ID); err != nil {
				return "", err
			} else if seq <= base {
				return "", fmt.Errorf("%w: the records of %s/%s up to %d are no longer in the database: %s", savepoint.ErrCompacted, head.Kind, head.ID, base, archivedHelp)
			}
			return "", fmt.Errorf("%w: %s/%s has no record %d", savepoint.ErrNotFound, head.Kind, head.ID, seq)
		}
	}
	return what, nil
}

func (r *redaction) change(m *savepoint.Meta, event any) (any, error) {
	if r.actor {
		m.Actor, m.Because, m.Cause, m.Correlation, m.Key, m.Tags, m.Error = "", "", "", "", "", nil, ""
	}
	for _, path := range r.fields {
		if clearField(event, path) {
			continue
		}
		name := strings.Join(path, ".")
		if m.Name == record.Replaced && clearField(event, append([]string{"State"}, path...)) {
			return nil, fmt.Errorf("event %s has no field %s: it contains a full state, so use State.%[2]s", m.Name, name)
		}
		return nil, fmt.Errorf("event %s has no field %s", m.Name, name)
	}
	return event, nil
}

// clearField sets the value at path in a document to its zero value, and reports whether the path
// exists.
func clearField(doc any, path []string) bool {
	last := len(path) == 1
	switch in := doc.(type) {
	case map[string]any:
		v, ok := in[path[0]]
		if ok && last {
			in[path[0]] = empty(v)
		}
		return ok && (last || clearField(v, path[1:]))
	case map[int64]any:
		n, err := strconv.ParseInt(path[0], 10, 64)
		v, ok := in[n]
		if ok = ok && err == nil; ok && last {
			in[n] = empty(v)
		}
		return ok && (last || clearField(v, path[1:]))
	case []any:
		i, err := strconv.Atoi(path[0])
		if err != nil || i < 0 || i >= len(in) {
			return false
		}
		if last {
			in[i] = empty(in[i])
		}
		return last || clearField(in[i], path[1:])
	}
	return false
}

// empty returns the zero value for the type of v.
func empty(v any) any {
	switch v.(type) {
	case string:
		return ""
	case int64, uint64:
		return int64(0)
	case float64:
		return 0.0
	case bool:
		return false
	}
	return nil
}
