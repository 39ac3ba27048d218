// Command tables runs the benchmarks for docs/BENCHMARKS.md and bench/RESULTS.md, and updates
// their tables. Run it in bench/extended, on an otherwise idle host:
//
//	go run ./cmd/tables [-reuse] [-rounds n] [-sustained d] [-duration d] [table...]
//
// tables.txt lists the commands for each table. Their full output, including the ranges of the
// figures, is kept in .data/tables.
package main

import (
	_ "embed"
	"flag"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed tables.txt
var definitions string

// pages are the files that contain the tables.
var pages = []string{"../../docs/BENCHMARKS.md", "../RESULTS.md"}

const outputs = ".data/tables"

func main() {
	reuse := flag.Bool("reuse", false, "skip the commands whose output is already in "+outputs)
	rounds := flag.Int("rounds", 7, "how often to measure each figure")
	sustained := flag.Duration("sustained", 3*time.Minute, "how long to measure each server of the table ordinary")
	duration := flag.Duration("duration", 8*time.Second, "how long to measure each cell of the tables byhand, costs and ticks")
	flag.Parse()
	log.SetFlags(log.Ltime)
	durations := strings.NewReplacer("{sustained}", sustained.String(), "{duration}", duration.String())
	if err := run(parseTables(durations.Replace(definitions)), flag.Args(), *rounds, *reuse); err != nil {
		log.Fatal(err)
	}
}

func run(all []table, names []string, rounds int, reuse bool) error {
	if rounds < 1 {
		return fmt.Errorf("-rounds is %d, but must be at least 1", rounds)
	}
	if _, err := os.Stat(pages[0]); err != nil {
		return fmt.Errorf("run this command in the directory bench/extended: %w", err)
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(t table) bool { return t.name == name }) {
			return fmt.Errorf("unknown table %q: see cmd/tables/tables.txt for the names", name)
		}
	}
	if len(names) > 0 {
		all = slices.DeleteFunc(all, func(t table) bool { return !slices.Contains(names, t.name) })
	}
	if err := os.MkdirAll(outputs, 0o700); err != nil {
		return err
	}
	printed := make([]string, len(all))
	ran := map[job]bool{} // Tables that share a command show the same run.
	for i, t := range all {
		for _, j := range t.jobs(rounds) {
			output, err := measure(j, reuse || ran[j])
			if err != nil {
				return err
			}
			printed[i], ran[j] = printed[i]+output, true
		}
	}
	for i, t := range all {
		text, err := figuresIn(printed[i]).fill(withRounds(t.text, rounds))
		if err == nil {
			err = update(t.name, text)
		}
		if err != nil {
			return fmt.Errorf("table %s: %w", t.name, err)
		}
	}
	return nil
}

// update replaces the named table on the page that has it.
func update(name, text string) error {
	for _, path := range pages {
		page, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if page, found := replace(page, name, text); found {
			return os.WriteFile(path, page, 0o644)
		}
	}
	return fmt.Errorf("none of %v has a line <!--%s-->", pages, name)
}

// table is a section of tables.txt.
type table struct {
	name     string
	commands []string
	text     string
}

// A job is one run of a command.
type job struct {
	command string
	round   int
}

// jobs returns the runs that measure each figure of the table the given number of times.
func (t table) jobs(rounds int) (jobs []job) {
	for round := range rounds {
		for _, command := range t.commands {
			if round == 0 || !strings.Contains(command, roundsPlaceholder) {
				jobs = append(jobs, job{withRounds(command, rounds), round})
			}
		}
	}
	return jobs
}

// roundsPlaceholder stands for the number of rounds. A command that contains it repeats its own
// measurements, so it runs only once.
const roundsPlaceholder = "{rounds}"

func withRounds(text string, rounds int) string {
	return strings.ReplaceAll(text, roundsPlaceholder, strconv.Itoa(rounds))
}

func parseTables(text string) (all []table) {
	for _, section := range strings.Split(text, "\n== ")[1:] {
		name, rest, _ := strings.Cut(section, "\n")
		t := table{name: name}
		for line := range strings.Lines(rest) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				t.commands = append(t.commands, strings.TrimSpace(command))
			} else {
				t.text += line
			}
		}
		all = append(all, t)
	}
	return all
}

// measure runs a command and returns its output, preceded by the command line. If reuse is set, it
// returns the output of an earlier run instead, if there is one.
func measure(j job, reuse bool) (string, error) {
	command := j.command
	path := filepath.Join(outputs, fmt.Sprintf("%08x-%d.txt", crc32.ChecksumIEEE([]byte(command)), j.round))
	if printed, err := os.ReadFile(path); reuse && err == nil {
		return string(printed), nil
	}
	log.Print(command)
	var printed strings.Builder
	fmt.Fprintln(&printed, "$", command)
	c := exec.Command("sh", "-c", command)
	c.Stdout, c.Stderr = &printed, os.Stderr
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("%s%s: %w", &printed, command, err)
	}
	return printed.String(), os.WriteFile(path, []byte(printed.String()), 0o600)
}

// replace substitutes text for the table that follows the named marker in the page, and reports
// whether the page has that marker.
func replace(page []byte, name, text string) ([]byte, bool) {
	comment := "<!--" + name + "-->\n"
	place := regexp.MustCompile(regexp.QuoteMeta(comment) + `(\|.*\n)*`)
	if !place.Match(page) {
		return nil, false
	}
	return place.ReplaceAllLiteral(page, []byte(comment+strings.TrimSpace(text)+"\n")), true
}
