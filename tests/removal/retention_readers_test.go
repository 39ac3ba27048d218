//go:build slow

package removal_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/analysis"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/engine/transfer"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/view"
)

// inSmallPages runs the test in a process in which logs are read four records at a time. It reports
// whether this is that process.
func inSmallPages(t *testing.T) bool {
	if os.Getenv(threshold.Variable) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), threshold.Variable+
		"=savepoint.eventsPage=4")
	out, err := cmd.CombinedOutput()
	assert.NoError(t, err, "%s", out)
	return false
}

// readLength is the number of records in the game "a" of a readScene.
const readLength = 12

// A readScene is a database with the games "a" and "b". One DB writes to it. The readers use
// others, whose calls of the engine can be intercepted.
type readScene struct {
	t      *testing.T
	kind   savepoint.Kind[ledger.State]
	data   *memory.Engine
	clock  *dbtest.Clock
	writer *savepoint.Store[ledger.State]
	hook   faulty.Fault
}

func newReadScene(t *testing.T, k savepoint.Kind[ledger.State], archives bool) *readScene {
	s := &readScene{t: t, kind: k, data: memory.New(), clock: dbtest.NewClock()}
	o := &savepoint.Options{Engine: s.data, Now: s.clock.Now, RetainEvery: -1}
	if archives {
		o.Archive = dbtest.NewShelf()
	}
	_, s.writer = ledger.Reopen(t, "", k, o)
	s.play("a", 1, readLength)
	s.play("b", 1, 2)
	return s
}

// play makes the moves with the given numbers, one per second.
func (s *readScene) play(id string, from, to int) {
	for i := from; i <= to; i++ {
		s.clock.Turn(time.Second)
		_, err := s.writer.Append(s.t.Context(), id, ledger.Entry(i), savepoint.Because("move"))
		assert.NoError(s.t, err)
	}
}

func (s *readScene) compact(id string, seq uint64) {
	_, err := s.writer.Compact(s.t.Context(), id, savepoint.AtSeq(seq))
	assert.NoError(s.t, err)
}

func (s *readScene) engine() *faulty.Memory { return faulty.WrapMemory(s.data.Share(), s.hook) }

// untyped returns a database for reading, in which the kind is not registered.
func (s *readScene) untyped() *savepoint.DB {
	return dbtest.Open(s.t, "", &savepoint.Options{Engine: s.engine(), ReadOnly: true})
}

func (s *readScene) typed() *savepoint.Store[ledger.State] {
	store, err := savepoint.Register(s.untyped(), s.kind)
	require.NoError(s.t, err)
	return store
}

// run runs a command, and returns the lines that it has printed and its messages.
func (s *readScene) run(line string) (status int, lines []string, messages string) {
	var out, said strings.Builder
	open := func(context.Context, string, string, bool) (transfer.Target, error) { return s.engine(), nil }
	args := slices.Insert(strings.Fields(line), 1, "mem://db/games", "-shard", "eu")
	status = cli.Run(s.t.Context(), args, strings.NewReader(""), &out, &said, cli.Kind(s.kind), cli.OnShards(open))
	return status, strings.Split(out.String(), "\n"), said.String()
}

// A readResult is what a reader has returned.
type readResult struct {
	items []string
	told  string // what it has said about the part that it could not return
}

// A reader reads the game "a", and perhaps "b" too.
type reader func(s *readScene) readResult

// tell records an error, which must be one that a disturbance explains.
func (r *readResult) tell(t *testing.T, err error) {
	if err != nil {
		r.told = err.Error()
		assert.True(t, errors.Is(err, savepoint.ErrCompacted) || errors.Is(err, savepoint.ErrNotFound), "%v", err)
	}
}

func (r *readResult) add(item any) {
	b, _ := json.Marshal(item)
	r.items = append(r.items, took.ReplaceAllString(string(b), ""))
}

// took matches Meta.Took, which is 0 once the previous record has been removed.
var took = regexp.MustCompile(`"Took":\d+`)

// loop returns a reader that takes the values of an iterator up to the first error.
func loop[T any](values func(s *readScene) iter.Seq2[T, error]) reader {
	return func(s *readScene) (r readResult) {
		for v, err := range values(s) {
			if r.tell(s.t, err); err != nil {
				break
			}
			r.add(v)
		}
		return r
	}
}

func eventsIn(r savepoint.EventRange) reader {
	return loop(func(s *readScene) iter.Seq2[savepoint.Record[ledger.State], error] {
		return s.typed().Events(s.t.Context(), "a", r)
	})
}

func statesIn(open func(*readScene) *savepoint.DB, from uint64) reader {
	return loop(func(s *readScene) iter.Seq2[savepoint.State[savepoint.Doc], error] {
		return open(s).States(s.t.Context(), "ledger", "a", savepoint.AtSeq(from))
	})
}

func pagesOfQuery(s *readScene) (r readResult) {
	db, q := s.untyped(), savepoint.Query{Kind: "ledger", ID: "a", Limit: 4}
	for {
		page, err := db.Query(s.t.Context(), q)
		r.tell(s.t, errors.Join(append(page.Damaged, err)...))
		for _, rec := range page.Records {
			r.add(rec)
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return r
		}
	}
}

// lost finds the number of lost records in a report, or the records that a search has not read.
var lost = regexp.MustCompile(`(?i)"(lost|unread)": ?[1-9]|"damaged":\["|"reset"`)

func statistics(analyze func(*readScene) (*analysis.Report, error)) reader {
	return func(s *readScene) (r readResult) {
		rep, err := analyze(s)
		if r.tell(s.t, err); err == nil {
			r.add(rep)
			r.told = lost.FindString(r.items[0])
		}
		return r
	}
}

func commandLine(line string) reader {
	return func(s *readScene) readResult {
		status, lines, messages := s.run(line)
		require.NotEqual(s.t, 2, status, messages)
		r := readResult{items: lines, told: lost.FindString(strings.Join(lines, ""))}
		if status != 0 || (strings.HasPrefix(line, "log") && strings.Contains(messages, "no longer in the database")) {
			r.told = fmt.Sprint(status, " ", messages)
		}
		return r
	}
}

func inspector(address string) reader {
	return func(s *readScene) readResult {
		w := httptest.NewRecorder()
		h := inspect.Handler(s.typed().DB(), inspect.Options{Allow: func(*http.Request) bool { return true }})
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+address+"&kind=ledger", nil))
		require.Contains(s.t, []int{http.StatusOK, http.StatusNotFound}, w.Code, w.Body)
		r := readResult{items: strings.Split(w.Body.String(), "\n"), told: lost.FindString(w.Body.String())}
		if w.Code != http.StatusOK {
			r.told = w.Body.String()
		}
		return r
	}
}

var readers = map[string]reader{
	"Events":              eventsIn(savepoint.EventRange{}),
	"Events newest":       eventsIn(savepoint.EventRange{Newest: true}),
	"Events in a range":   eventsIn(savepoint.EventRange{After: 1, To: 9}),
	"Events with a limit": eventsIn(savepoint.EventRange{Newest: true, Limit: 6}),
	"States":              statesIn(func(s *readScene) *savepoint.DB { return s.typed().DB() }, 1),
	"States untyped":      statesIn((*readScene).untyped, 1),
	"Late states untyped": statesIn((*readScene).untyped, 7),
	"Last states untyped": statesIn((*readScene).untyped, 11),
	"States of snapshots": statesIn((*readScene).untyped, 7),
	"Query":               pagesOfQuery,
	"Snapshots": loop(func(s *readScene) iter.Seq2[savepoint.SnapshotInfo, error] {
		return s.typed().Snapshots(s.t.Context(), "a", savepoint.SnapshotRange{})
	}),
	"List": loop(func(s *readScene) iter.Seq2[savepoint.Head, error] {
		return s.typed().List(s.t.Context(), savepoint.ListOptions{})
	}),
	"View.States": loop(func(s *readScene) iter.Seq2[savepoint.State[string], error] {
		v := view.New(s.typed(), func(l *ledger.State, _ string) string { return l.Last })
		return v.States(s.t.Context(), "a", "anybody", savepoint.AtSeq(1))
	}),
	"Analyze": statistics(func(s *readScene) (*analysis.Report, error) {
		return analysis.Analyze(s.t.Context(), s.typed(), "a", analysis.Options{})
	}),
	"All": statistics(func(s *readScene) (*analysis.Report, error) {
		rep, err := analysis.All(s.t.Context(), s.typed(), analysis.Options{})
		assert.NoError(s.t, err, "one game must not end the analysis")
		return rep, err
	}),

	"export":          commandLine("export"),
	"export -changes": commandLine("export -changes"),
	"log":             commandLine("log a -json"),
	"log -newest":     commandLine("log a -json -newest"),
	"log -field":      commandLine("log a -json -field Sum"),
	"query":           commandLine("query -json -n 0"),
	"query -field":    commandLine("query -json -n 0 -field Sum"),
	"show":            commandLine("show a -at 7 -json"),
	"show -diff":      commandLine("show a -diff 2 -at 9"),
	"stats":           commandLine("stats -json"),
	"stats of a game": commandLine("stats a -json"),

	"timeline":           inspector("timeline?id=a"),
	"follow":             inspector("follow?id=a&after=1&poll"),
	"find":               inspector("find?id=a&after=1&event=booked"),
	"find by state":      inspector("find?id=a&after=1&where=Count>0"),
	"machine":            inspector("machine?id=a&at=9&from=2"),
	"states":             inspector("states?id=a&at=2&n=9"),
	"saves":              inspector("saves?id=a"),
	"records":            inspector("records?id=a"),
	"days":               inspector("days?all"),
	"download":           inspector("download?"),
	"download of a game": inspector("download?id=a&at=12"),
}

// A reader of all games goes on if one is purged. Statistics may count a part of it, and the other
// readers may omit it.
var (
	countAllGames = []string{"All", "stats", "days"}
	listAllGames  = []string{"export", "export -changes", "download"}
)

var disturbances = map[string]func(s *readScene){
	"compact":     func(s *readScene) { s.compact("a", 10) },
	"archive all": func(s *readScene) { s.compact("a", readLength) },
	"purge":       func(s *readScene) { assert.NoError(s.t, s.writer.Purge(s.t.Context(), "a")) },
	"new game": func(s *readScene) {
		assert.NoError(s.t, s.writer.Purge(s.t.Context(), "a"))
		s.play("a", 101, 100+readLength)
	},
	"redact": func(s *readScene) {
		assert.NoError(s.t, s.writer.Redact(s.t.Context(), "a", ledger.FromTo(1, readLength), func(r *savepoint.Record[ledger.State]) error {
			r.Event = ledger.Booked{N: r.Event.(ledger.Booked).N, Text: "-"}
			return nil
		}))
	},
}

// TestReaders_Disturbed removes or rewrites the records of a game before each of the engine calls
// that a reader makes. The reader must return what it would have returned before or after that, or
// say that it cannot.
func TestReaders_Disturbed(t *testing.T) {
	if !inSmallPages(t) {
		return
	}
	for name, read := range readers {
		for how, disturb := range disturbances {
			t.Run(name+"/"+how, func(t *testing.T) {
				long.OneIn(t, 16)
				k := ledger.Kind(5)
				k.Recorded, k.Unrecorded = strings.HasSuffix(name, "untyped") || strings.HasSuffix(name, "-changes"), !(strings.HasSuffix(name, "untyped") || strings.HasSuffix(name, "-changes"))
				readWith := func(call int64) (r readResult, disturbed bool) {
					t.Run(fmt.Sprint("call ", call), func(t *testing.T) {
						s := newReadScene(t, k, how == "archive all")
						var calls atomic.Int64
						s.hook.Before = func(c faulty.Call) error {
							if (c.Method == "Load" || c.Method == "Query" || c.Method == "Scan") && calls.Add(1) == call {
								var other sync.WaitGroup
								other.Go(func() { disturb(s) })
								other.Wait()
							}
							return nil
						}
						if call == 0 {
							disturb(s)
						}
						r = read(s)
						disturbed = calls.Load() >= call
					})
					return r, disturbed
				}
				before, _ := readWith(-1)
				after, _ := readWith(0)
				require.Empty(t, before.told)
				purges := how == "purge" || how == "new game"
				for call := int64(1); ; call++ {
					got, disturbed := readWith(call)
					if !disturbed {
						break
					}
					exact := slices.Equal(got.items, before.items) || slices.Equal(got.items, after.items)
					mayMix := how == "redact" && !strings.HasPrefix(name, "export")
					switch {
					case got.told != "", exact, mayMix && got.mixes(before, after):
					case purges && slices.Contains(countAllGames, name):
					case purges && slices.Contains(listAllGames, name) && !strings.Contains(got.String(), `"id":"a"`):
					case name == "download of a game" && slices.Equal(got.items[1:], after.items[1:]) && got.items[0] == before.items[0]:
					default:
						t.Fatalf("call %d: got\n%s\nwant\n%s\nor\n%s", call, got, before, after)
					}
				}
			})
		}
	}
}

func (r readResult) String() string { return strings.Join(r.items, "\n") + r.told }

// mixes reports whether each item of r is the one from before or from after a redaction.
func (r readResult) mixes(before, after readResult) bool {
	if len(r.items) != len(before.items) || len(r.items) != len(after.items) {
		return false
	}
	for i, item := range r.items {
		if item != before.items[i] && item != after.items[i] {
			return false
		}
	}
	return true
}

// A loop may compact what it has read, any number of times.
func TestReaders_CompactBehind(t *testing.T) {
	if !inSmallPages(t) {
		return
	}
	const records = 300
	for name, read := range map[string]func(s *readScene, saw func(uint64, error)){
		"Events": func(s *readScene, saw func(uint64, error)) {
			for r, err := range s.writer.Events(t.Context(), "a", savepoint.EventRange{}) {
				saw(r.Seq, err)
			}
		},
		"States": func(s *readScene, saw func(uint64, error)) {
			for st, err := range s.writer.DB().States(t.Context(), "ledger", "a", savepoint.AtSeq(1)) {
				saw(st.Seq, err)
			}
		},
		"View.States": func(s *readScene, saw func(uint64, error)) {
			v := view.New(s.writer, func(l *ledger.State, _ string) string { return l.Last })
			for st, err := range v.States(t.Context(), "a", "anybody", savepoint.AtSeq(1)) {
				saw(st.Seq, err)
			}
		},
		"States untyped": func(s *readScene, saw func(uint64, error)) {
			for st, err := range s.untyped().States(t.Context(), "ledger", "a", savepoint.AtSeq(1)) {
				saw(st.Seq, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := ledger.Kind(5)
			k.Recorded, k.Unrecorded = strings.HasSuffix(name, "untyped"), !strings.HasSuffix(name, "untyped")
			s := newReadScene(t, k, false)
			s.play("a", readLength+1, records)
			last := uint64(0)
			read(s, func(seq uint64, err error) {
				require.NoError(t, err)
				require.Equal(t, last+1, seq)
				last = seq
				s.compact("a", seq)
			})
			assert.EqualValues(t, records, last)
		})
	}
}

// A loop over the snapshots of a kind that is not registered may compact what it has read, and learns
// of any other removal, also in the last page of the log.
func TestStates_SnapshotsDisturbed(t *testing.T) {
	for how, want := range map[string]error{
		"behind":   nil,
		"compact":  savepoint.ErrCompacted,
		"purge":    savepoint.ErrNotFound,
		"new game": savepoint.ErrNotFound,
	} {
		t.Run(how, func(t *testing.T) {
			s := newReadScene(t, ledger.Kind(3), false)
			var seqs []uint64
			var failed error
			for st, err := range s.untyped().States(t.Context(), "ledger", "a", savepoint.AtSeq(3)) {
				if failed = err; err != nil {
					break
				}
				seqs = append(seqs, st.Seq)
				if want == nil {
					s.compact("a", st.Seq)
				} else if st.Seq == 3 {
					disturbances[how](s)
				}
			}
			require.ErrorIs(t, failed, want)
			if want == nil {
				assert.Equal(t, []uint64{3, 6, 9, 12}, seqs)
			} else {
				assert.Equal(t, []uint64{3}, seqs)
			}
		})
	}
}

// An export omits what is written after its start, also if that has become the base of a log.
func TestExport_CompactedPastStart(t *testing.T) {
	const lastBefore = 2 // of the game "b"
	for base := uint64(lastBefore); base <= lastBefore+2; base++ {
		s := newReadScene(t, ledger.Kind(5), false)
		var started atomic.Bool
		var once sync.Once
		s.hook.Before = func(c faulty.Call) error {
			if c.Method == "History" {
				started.Store(true)
			} else if c.Method == "Scan" && started.Load() {
				once.Do(func() {
					s.play("b", lastBefore+1, lastBefore+2)
					s.compact("b", base)
				})
			}
			return nil
		}
		status, lines, messages := s.run("export")
		complete := strings.Contains(strings.Join(lines, ""), "export_lines")
		assert.Equal(t, base == lastBefore, complete, "base %d", base)
		assert.Equal(t, base == lastBefore, status == 0, "base %d: %s", base, messages)
		assert.Equal(t, base > lastBefore, strings.Contains(messages, "purged ledger/b in the meantime"), messages)
	}
}

// The feed forgets a compaction once the records are unarchived or purged, but the export has
// printed its base by then.
func TestExport_CompactedPastStart_Undone(t *testing.T) {
	for how, undo := range map[string]func(s *readScene) error{
		"purge": func(s *readScene) error { return s.writer.Purge(t.Context(), "b") },
		"unarchive": func(s *readScene) error {
			_, err := s.writer.Unarchive(t.Context(), "b")
			return err
		},
	} {
		t.Run(how, func(t *testing.T) {
			s := newReadScene(t, ledger.Kind(5), true)
			var started atomic.Bool
			var compacted, undone sync.Once
			s.hook.Before = func(c faulty.Call) error {
				switch {
				case c.Method == "History":
					started.Store(true)
				case c.Method == "Scan" && started.Load():
					compacted.Do(func() {
						s.play("b", 3, 4)
						s.compact("b", 4)
					})
				case c.Method == "Feed" && started.Load():
					undone.Do(func() { assert.NoError(t, undo(s)) })
				}
				return nil
			}
			status, lines, messages := s.run("export")
			assert.NotZero(t, status)
			assert.NotContains(t, strings.Join(lines, ""), "export_lines")
			assert.Contains(t, messages, "purged ledger/b in the meantime")
		})
	}
}
