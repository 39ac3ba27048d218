package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// undoCommand returns the arguments of a command that undoes the repair in record seq.
func (c *call) undoCommand(command, kind string, seq uint64, args ...string) []string {
	args = append([]string{command, notFlag("./", c.args[0]), notFlag(kind+"//", c.args[1])}, args...)
	for _, f := range [][2]string{{"-shard", c.shard.name}, {"-config", c.config}, {"-keys", c.keys}, {"-key-store", withoutSecrets(c.keyStore)}} {
		if f[1] != "" {
			args = append(args, f[:]...)
		}
	}
	return append(args, "-because", fmt.Sprintf("undo record %d", seq))
}

// undoByRecovery is like undoCommand, for a recovery that works only before the next move. It
// returns nil if the earlier state is out of reach, such as a deletion or a pruned snapshot.
func (c *call) undoByRecovery(ctx context.Context, kind, id string, seq uint64) []string {
	q := repair.Request{Op: repair.Recover, Kind: kind, ID: id, DryRun: true, Point: repair.Point{BySeq: true, Seq: seq - 1}}
	if _, err := c.repairer.Repair(ctx, q); err != nil {
		return nil
	}
	return c.undoCommand("recover", kind, seq, "-to", strconv.FormatUint(seq-1, 10), "-if-seq", strconv.FormatUint(seq, 10))
}

// printUndo reports the repair in record seq, with the result of undoCommand, or nil.
func (c *call) printUndo(kind, id string, seq uint64, args []string) {
	fmt.Fprintf(c.out, "%s/%s was changed in record %d.", term.Printable(kind), term.Printable(id), seq)
	if args == nil {
		fmt.Fprintln(c.out)
		return
	}
	how := "To undo it"
	if args[0] == "recover" {
		how += " before the next move"
	}
	if c.onShard() && c.shard.url != c.args[0] {
		how += ", with the password added"
	}
	if slices.ContainsFunc(args, needsEscapes) {
		how += ", in bash or zsh"
	}
	fmt.Fprintf(c.out, " %s:\n  %s", how, c.name)
	for _, arg := range args {
		fmt.Fprint(c.out, " ", exactShellWord(arg))
	}
	fmt.Fprintln(c.out)
}

// exactShellWord quotes an argument so that it survives being copied from a terminal into bash or
// zsh. It uses $'...' only if the argument needs escapes. A shell without that syntax passes such
// a word on with its dollar sign, so that it no longer names the file, the machine or the field.
func exactShellWord(arg string) string {
	if !needsEscapes(arg) {
		if word := shellWord(arg); !strings.HasPrefix(word, "=") {
			return word
		}
		return "'" + arg + "'" // zsh would expand it to the path of a command.
	}
	word := []byte("$'")
	for len(arg) > 0 {
		r, n := utf8.DecodeRuneInString(arg)
		if isInvisible(r) || strings.ContainsRune(`'\!`, r) {
			for _, b := range []byte(arg[:n]) { // Unlike \u, bytes do not depend on the locale.
				word = fmt.Appendf(word, `\%03o`, b)
			}
		} else {
			word = append(word, arg[:n]...)
		}
		arg = arg[n:]
	}
	return string(word) + "'"
}

func needsEscapes(arg string) bool { return strings.ContainsFunc(arg, isInvisible) }

// isInvisible reports whether a terminal may drop, change or execute r, or r stands for a byte that
// is not UTF-8.
func isInvisible(r rune) bool {
	return r == utf8.RuneError || !unicode.IsPrint(r) || unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// notFlag adds prefix to an argument that would be taken for a flag.
func notFlag(prefix, arg string) string {
	if strings.HasPrefix(arg, "-") {
		return prefix + arg
	}
	return arg
}
