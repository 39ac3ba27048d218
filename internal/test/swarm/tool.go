package swarm

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/transfer"
)

// commandOptions returns the options that the application passes to the command-line tool.
func (w *world) commandOptions() *sp.Options {
	var warnings []string
	if w.Previous > 0 && w.on("restrategy") { // The tool may belong to either release; see mayLackSnapshot.
		warnings = append(warnings, warnNoSnapshot)
	}
	o := w.options(warnings...)
	o.Backup, o.RetainEvery = backup.Options{URL: o.Backup.URL}, -1
	return o
}

// tool returns the options of a release's command-line tool. Unless typed is set, it lacks the types
// of package keep.
func (s setup) tool(o *sp.Options, typed bool) []cli.Option {
	options := []cli.Option{cli.Options(o)}
	if s.on("tally") {
		options = append(options, cli.Kind(tallyKind))
	}
	if s.has("newkind") {
		options = append(options, cli.Kind(arenaKind))
	}
	for k := range s.Strategies {
		if !s.keeps(name{Kind: k}) {
			options = append(options, s.build().events.cliKind(s, k))
		} else if typed {
			options = append(options, s.build().kept.cliKind(s, k))
		}
	}
	return options
}

// readingTool returns the options with which the tool reads the database of a running server. For a
// file it needs none, but it reads a shard without that server.
func (w *world) readingTool() []cli.Option {
	if w.env.engine == nil {
		return nil
	}
	return w.tool(w.commandOptions(), true)
}

// runCommand runs the tool of the current release.
func (w *world) runCommand(o *sp.Options, stdin []byte, typed bool, args ...string) ([]byte, error) {
	return w.runCLI(stdin, args, w.tool(o, typed)...)
}

// runPrevious runs the tool of the previous release.
func (w *world) runPrevious(args ...string) error {
	_, err := w.runCLI(nil, args, w.previous().tool(w.commandOptions(), true)...)
	return err
}

// runCLI runs the tool, and returns its output even if it fails.
func (w *world) runCLI(stdin []byte, args []string, options ...cli.Option) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	if code := w.runTool(args, bytes.NewReader(stdin), &stdout, &stderr, options...); code != 0 {
		return stdout.Bytes(), fmt.Errorf("exit status %d: %s", code, &stderr)
	}
	return stdout.Bytes(), nil
}

// runTool is like cli.Run. With an external engine, the shard replaces the file in args.
func (w *world) runTool(args []string, stdin io.Reader, stdout, stderr io.Writer, options ...cli.Option) int {
	if w.env.engine != nil {
		args = slices.Concat(args[:1], []string{w.Location.Address, "-shard", w.Location.Name}, args[2:])
		options = append(options, cli.OnShards(w.openShard))
	}
	return cli.Run(ctx, args, stdin, stdout, stderr, options...)
}

func (w *world) openShard(_ context.Context, url, name string, write bool) (transfer.Target, error) {
	e, err := w.env.engine.Open(Location{Address: url, Name: name, Shared: write && w.Location.Shared, ReadOnly: !write})
	if err != nil {
		return nil, err
	}
	return e, nil
}
