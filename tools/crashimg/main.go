// Crashimg tests whether a program's files survive power failures and kill -9.
//
// Usage:
//
//	crashimg record [flags] -- workload...
//	crashimg check [flags]
//	crashimg kill [flags] -- workload...
//
// The exit status is 0 on success, 1 if a fault was found, and 2 if the test could not be run.
// README.md describes the commands, and what they require of a workload and a verifier.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

// options contains the flags and arguments of all commands.
type options struct {
	dir, trace, db   string
	workload, verify []string
	seed             int64
	timeout          time.Duration

	perPoint, images, jobs int
	scratch, saveBad       string

	rounds int
	longer time.Duration
}

func main() {
	if len(os.Args) < 2 {
		fatalf("usage: crashimg record|check|kill [flags] [-- workload...]")
	}
	var o options
	flags := flag.NewFlagSet(os.Args[1], flag.ExitOnError)
	flags.StringVar(&o.dir, "dir", "", "record, kill: the workload's directory, which is emptied first")
	flags.StringVar(&o.trace, "trace", "run.trace", "record, check: the trace file")
	flags.StringVar(&o.db, "db", "game.db", "check, kill: the database file, relative to the directory")
	verify := flags.String("verify", "", "check, kill: the verifier's command line, split at spaces")
	flags.Int64Var(&o.seed, "seed", 1, "check, kill: the random seed")
	flags.DurationVar(&o.timeout, "timeout", 10*time.Second, "check, kill: the verifier's time limit for one file")
	flags.IntVar(&o.perPoint, "per-point", 40, "check: the maximum number of images per crash point")
	flags.IntVar(&o.images, "max", 20000, "check: the maximum number of images in total")
	flags.IntVar(&o.jobs, "j", 1, "check: the number of concurrent verifiers")
	flags.StringVar(&o.scratch, "scratch", os.TempDir(), "check: the directory for temporary images")
	flags.StringVar(&o.saveBad, "save-bad", "", "check: a directory in which to save failing images")
	flags.IntVar(&o.rounds, "rounds", 100, "kill: how many times to kill the workload")
	flags.DurationVar(&o.longer, "longer", 0, "kill: extends the longest lifetime of a workload that starts slowly")
	flags.Parse(os.Args[2:])
	o.workload, o.verify = flags.Args(), strings.Fields(*verify)

	var passed bool
	switch os.Args[1] {
	case "record":
		if o.dir == "" || len(o.workload) == 0 {
			fatalf("record needs -dir and a workload")
		}
		record(o)
		return
	case "check":
		if len(o.verify) == 0 || min(o.perPoint, o.images, o.jobs) < 1 {
			fatalf("check needs -verify, and positive values for -per-point, -max and -j")
		}
		passed = check(o)
	case "kill":
		if o.dir == "" || len(o.verify) == 0 || len(o.workload) == 0 {
			fatalf("kill needs -dir, -verify and a workload")
		}
		passed = kill(o)
	default:
		fatalf("unknown command %q; use record, check or kill", os.Args[1])
	}
	if !passed {
		os.Exit(1)
	}
}

// fatalf reports that the test could not be run, and exits.
func fatalf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "crashimg: "+format+"\n", args...)
	os.Exit(2)
}

func must(err error) {
	if err != nil {
		fatalf("%v", err)
	}
}

// emptyDir creates dir, or removes its contents if it exists.
func emptyDir(dir string) {
	must(os.RemoveAll(dir))
	must(os.MkdirAll(dir, 0o755))
}
