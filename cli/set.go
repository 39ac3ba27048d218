package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/user"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

func setCommand() *command {
	s := setter{Request: repair.Request{Op: repair.Set}}
	return &command{name: "set", args: "<file.db> <machine> <path=value...>", group: groupModify, summary: "change fields of a machine's state", opens: true, shards: throughOwner, asks: true,
		text: `
Change fields of a machine's latest state, in one new record. The command prints
the old and new values and asks. Play may continue meanwhile: the command fails
only if one of these fields has changed, or its path may now lead to another
player. It ends by printing a command that undoes the change, unless one of
these fields has changed again.

A path uses the names that "show" and "log" print, as in 'Players[1].Score=14'
or 'Scores["ann"]=3'. It follows pointers and interfaces. A value is JSON, in
which plain text, durations and times need no quotes, as in Turn=45s or
Ends=2030-01-05T18:00:00+01:00. In a game of package keep, a time stays in its
zone, unless you append another one, such as [Europe/Berlin]. The value (absent)
removes a map entry or the last element of a list. The operator is your login
name, unless you pass -by.

The assignments are made in order, and all or none of them are stored. The
command recognizes a player or other element by its ID or Name field. Without
one, it uses the strings and IDs in the element and the length of its list, so
it cannot tell apart elements that agree in these and in the old value.

A running server makes the change itself, through its admin socket. Otherwise
the command requires your Go types; those of package document are built in.`,
		remedies: []remedy{typesFromServer},
		flags: func(f *flag.FlagSet) {
			signatureFlags(f, &s.Request)
			f.BoolVar(&s.DryRun, "dry-run", false, "show what would change, without writing anything")
			f.StringVar(&s.If, "if", "", "fail unless the fields still match this `checksum`, which set prints in its undo command")
			f.BoolVar(&s.Force, "force", false, "allow a new map key or element, another type where the game permits any, and dropping an object that may have a connection")
		},
		run: s.run}
}

// A setter is one run of the set command.
type setter struct{ repair.Request }

// absentValue stands for a value that does not exist, as it does in the output of log and show.
const absentValue = "(absent)"

func (s *setter) run(ctx context.Context, c *call) error {
	var paths []string
	for _, text := range c.args[2:] {
		a, err := parseAssignment(text)
		if err != nil {
			return usageErrorf("set: %.80s: %v; an example is 'Players[1].Score=14'", text, err)
		}
		s.Assignments, paths = append(s.Assignments, a), append(paths, a.Path)
	}
	if s.Actor == record.ActorAdmin {
		s.Actor = operator(loginName())
	}
	if s.Reason == "" {
		s.Reason = record.BecauseSet + strings.Join(paths, ", ")
	}
	return c.repair(ctx, &s.Request, func(d *database, _ savepoint.Head) (string, error) {
		return s.look(ctx, c, d)
	}, func(r repair.Result, err error) error {
		if r.Conflict {
			return fmt.Errorf("%w; nothing was changed, so run the command again to see the current value", err)
		}
		if err == nil {
			s.print(ctx, c, &r)
		}
		return err
	})
}

func loginName() string {
	if name := os.Getenv("SUDO_USER"); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return strconv.Itoa(os.Getuid())
}

// parseAssignment parses an argument such as `Scores["a=b"]=3`. The path keeps its spelling.
func parseAssignment(text string) (a edit.Assignment, err error) {
	_, rest, err := fieldpath.CutAssignment(text)
	if err != nil {
		return a, err
	}
	if rest == "" {
		return a, errors.New("= and a value must follow the path")
	}
	a.Path = strings.TrimSpace(strings.TrimSuffix(text, rest))
	text = strings.TrimSpace(rest[1:])
	if text == absentValue {
		return a, nil
	}
	if text == "" { // probably an unset variable in a script
		return a, errors.New(`the value is missing (write "" for an empty string)`)
	}
	var value any = text
	if json.Valid([]byte(text)) || strings.ContainsAny(text[:1], `"[{`) {
		if value, err = jsonl.ParseDocument([]byte(text)); err != nil {
			return a, err
		}
	}
	a.Value, err = codec.Marshal(value)
	return a, err
}

// look previews the changes, and makes the request depend on the values that it has seen.
func (s *setter) look(ctx context.Context, c *call, d *database) (string, error) {
	if err := s.checkBuiltIn(ctx, c, d); err != nil {
		return "", err
	}
	r, err := d.preview(ctx, s.Request)
	if err != nil {
		return "", err
	}
	s.Game = r.Game
	var lines string
	for i, change := range r.Changes {
		s.Assignments[i].Seen = change.Seen
		path, _, _ := fieldpath.CutAssignment(change.Path) // It has been parsed before.
		lines += fmt.Sprintf("  %s: %s → %s\n", path, valueForPeople(change.Old, change.Duration), valueForPeople(change.New, change.Duration))
	}
	if r.From != r.To {
		lines += fmt.Sprintf("The phase will change from %q to %q.\n", r.From, r.To)
	}
	what := fmt.Sprintf("%s/%s will be changed:\n%s", s.Kind, s.ID, lines)
	if !slices.ContainsFunc(r.Changes, func(c edit.Change) bool { return !bytes.Equal(c.Old, c.New) }) {
		what = fmt.Sprintf("%s/%s already has these values:\n%s", s.Kind, s.ID, lines)
	} else if !s.DryRun {
		return what, nil
	}
	if !c.json {
		c.out.WriteString(term.PrintableLines(what))
	}
	s.print(ctx, c, &r)
	return "", nil
}

// checkBuiltIn handles a kind that this binary has taken for one of package document. A kind that
// only saves its own struct looks like one, but its fields could not be checked.
func (s *setter) checkBuiltIn(ctx context.Context, c *call, d *database) error {
	_, isDoc := bridge.Of(d.DB).Store(s.Kind).(*savepoint.Store[savepoint.Doc])
	if !isDoc || slices.ContainsFunc(c.kinds, func(k registrar) bool { return slices.Contains(k.names(), s.Kind) }) {
		return nil
	}
	note, _, err := kindnote.Read(ctx, d.engine, s.Kind)
	if err != nil {
		return err
	}
	doc := kindnote.ShapeOf(reflect.TypeFor[savepoint.Doc]())
	if slices.ContainsFunc(note.Shapes, func(shape kindnote.Shape) bool { return shape.Event == "" && shape.Text != doc }) {
		return fmt.Errorf("%w %q", errNoTypes, s.Kind)
	}
	c.warn("no server is running, so a Validate function that the application has added to this kind is not called")
	return nil
}

func (s *setter) print(ctx context.Context, c *call, r *repair.Result) {
	switch {
	case c.json:
		var changes []map[string]any
		for _, change := range r.Changes {
			fields := map[string]any{"path": change.Path}
			for name, v := range map[string][]byte{"old": change.Old, "new": change.New} {
				if v != nil {
					fields[name] = json.RawMessage(exactValue(v))
				}
			}
			changes = append(changes, fields)
		}
		out := map[string]any{"kind": s.Kind, "id": s.ID, "changes": changes}
		if r.Seq > 0 {
			out["seq"] = r.Seq
			if undo := s.undo(ctx, c, r); undo != nil {
				out["undo"] = undo
			}
		}
		c.printJSON(out)
	case r.Seq == 0:
		fmt.Fprintln(c.out, "Nothing was changed.")
	default:
		c.printUndo(s.Kind, s.ID, r.Seq, s.undo(ctx, c, r))
	}
}

// undo returns the arguments of the command that reverses r, or nil if there is none.
func (s *setter) undo(ctx context.Context, c *call, r *repair.Result) []string {
	if r.OneWay {
		return c.undoByRecovery(ctx, s.Kind, s.ID, r.Seq)
	}
	var args []string
	force := s.Force
	for _, change := range slices.Backward(r.Changes) {
		args = append(args, notFlag(".", change.Undo.Path)+"="+exactValue(change.Undo.Value))
		force = force || change.UndoForce || change.New == nil || bytes.Contains(change.New, []byte("$id"))
	}
	args = append(args, "-if", r.UndoIf)
	if force {
		args = append(args, "-force")
	}
	return c.undoCommand("set", s.Kind, r.Seq, args...)
}

// exactValue formats an encoded value so that parseAssignment reads it back.
func exactValue(b []byte) string {
	if b == nil {
		return absentValue
	}
	v, _ := codec.Document(b) // It is part of a state.
	return string(display.JSON{Exact: true}.Append(nil, v))
}

// valueForPeople formats an encoded value without type tags.
func valueForPeople(b []byte, isDuration bool) string {
	if b == nil {
		return absentValue
	}
	v, _ := codec.Document(b)
	if n, ok := v.(int64); ok && isDuration {
		return time.Duration(n).String()
	}
	if text, ok := v.([]byte); ok && edit.IsText(text) {
		v = string(text)
	}
	return string(display.JSON{Wide: true, ByteLists: true}.Append(nil, v))
}
