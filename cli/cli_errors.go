package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

// The exit statuses.
const (
	exitOK       = 0
	exitProblems = 1 // problems found
	exitUsage    = 2 // usage error
	exitFailed   = 3 // the command failed
)

// An exitError is an error that specifies the exit status. For any other error, the status is
// exitFailed.
type exitError struct {
	code int
	error
}

func (e *exitError) Unwrap() error { return e.error }

// usageErrorf returns a usage error.
func usageErrorf(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// problemsf returns the error for a command that ran successfully but found problems.
func problemsf(format string, args ...any) error {
	return &exitError{exitProblems, fmt.Errorf(format, args...)}
}

// libraryPrefix begins the errors of the library.
const libraryPrefix = "savepoint: "

// withoutPrefix removes the library's name from a message, because the binary prints its own. Each
// sentinel error begins with that name, so wrapping can put it anywhere in the message.
func withoutPrefix(message string) string { return strings.ReplaceAll(message, libraryPrefix, "") }

// joinQuoted replaces the line breaks in those parts of message that come from the application or
// the input, and so may be a player's text. message is the text of err, without the library's prefix.
func joinQuoted(message string, err error) string {
	switch err.(type) {
	case *savepoint.RefusedError, *savepoint.ProgramError, *savepoint.MigrationError, *savepoint.PanicError, *jsonl.LineError:
		if _, lists := errors.AsType[*savepoint.KindError](err); !lists { // It has a line for each problem.
			part := withoutPrefix(err.Error())
			return strings.ReplaceAll(message, part, term.Printable(part))
		}
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return joinQuoted(message, err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, err := range err.Unwrap() {
			message = joinQuoted(message, err)
		}
	}
	return message
}

// maxErrorLines is the maximum number of lines printed for an error.
const maxErrorLines = 10

// end prints the error, if any, with advice on how to fix it, and returns the exit status.
func (c *call) end(ctx context.Context, err error) int {
	if flushed := c.out.Flush(); err == nil {
		err = flushed
	}
	if err == nil {
		return exitOK
	}
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		fmt.Fprintf(c.stderr, "%s: interrupted\n", c.name)
		return exitFailed
	}
	message := withoutSecrets(joinQuoted(withoutPrefix(err.Error()), err))
	lines, prefix := strings.Split(strings.TrimRight(message, "\n"), "\n"), term.PainterFor(c.stderr).Paint(term.Red, c.name+":")
	for i, line := range lines {
		if i == maxErrorLines {
			fmt.Fprintf(c.stderr, "%s and %d more\n", prefix, len(lines)-maxErrorLines)
			break
		}
		fmt.Fprintf(c.stderr, "%s %s\n", prefix, c.folded(term.Printable(line)))
	}
	code := exitFailed
	if e, ok := errors.AsType[*exitError](err); ok {
		code = e.code
	}
	if what := c.advice(err, code); what != "" {
		fmt.Fprintf(c.stderr, "  %s\n", what)
	}
	return code
}
