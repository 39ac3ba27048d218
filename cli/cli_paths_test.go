package cli_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

type (
	salon struct {
		Host   *salonGuest // Package keep stores a reference to one of Guests.
		Guests []*salonGuest
		Notes  map[string]map[string]string
		Seats  map[int]string
		Large  map[uint64]string
		Prize  any
		State  string
		Round  int
	}
	salonGuest  struct{ Name string }
	salonPrize  struct{ Text string }
	salonOpened salon
)

func init() { savepoint.RegisterType("salon prize", salonPrize{}) }

func (e salonOpened) Apply(s *salon, _ savepoint.Meta) error { *s = salon(e); return nil }

// A salonSite is a database of salons, in one of the forms in which commands meet them.
type salonSite struct {
	t       *testing.T
	path    string
	kept    bool
	running bool
	db      *savepoint.DB // nil while the file is closed
	events  *savepoint.Store[salon]
	games   *keep.Store[salon]
}

var (
	eventSalons = savepoint.Kind[salon]{Name: "salon", Events: savepoint.Events[salon]{"opened": salonOpened{}}}
	keptSalons  = keep.Kind[salon]{Name: "salon", Repaired: func(string, func(*salon) error) {}}
)

// eachSalonSite runs test for a kind with events and one of package keep, on a file and on a server.
func eachSalonSite(t *testing.T, test func(*testing.T, *salonSite)) {
	for _, name := range []string{"events file", "events server", "keep file", "keep server"} {
		t.Run(name, func(t *testing.T) {
			s := &salonSite{t: t, path: filepath.Join(t.TempDir(), "s.db"), kept: strings.HasPrefix(name, "keep"), running: strings.HasSuffix(name, "server")}
			if s.running {
				long.SkipOnWindows(t, "the admin socket")
			}
			test(t, s)
		})
	}
}

func (s *salonSite) open() {
	if s.db != nil {
		return
	}
	if s.db = openLogged(s.t, s.path, s.running); s.kept {
		s.games = must(keep.Register(s.db, keptSalons))
	} else {
		s.events = must(savepoint.Register(s.db, eventSalons))
	}
}

// play stores one record for the first state, and one for each move.
func (s *salonSite) play(id string, game *salon, moves ...func(*salon)) {
	s.open()
	for _, move := range slices.Insert(moves, 0, func(*salon) {}) {
		if move(game); s.kept {
			must(s.games.Save(s.t.Context(), id, game))
		} else {
			must(s.events.Save(s.t.Context(), id, *game))
		}
	}
}

// state returns the latest state as JSON, and its seq.
func (s *salonSite) state(id string) (string, uint64) {
	if s.open(); s.kept {
		g := must(s.games.Load(s.t.Context(), id))
		return string(must(json.Marshal(g.Value))), g.Seq
	}
	st := must(s.events.Load(s.t.Context(), id))
	return string(must(json.Marshal(st.Value))), st.Seq
}

func (s *salonSite) try(verb, id string, args ...string) (code int, stdout, stderr string) {
	var options []cli.Option
	if !s.running {
		if s.db != nil {
			require.NoError(s.t, s.db.Close())
		}
		if s.db, options = nil, []cli.Option{cli.Kind(eventSalons)}; s.kept {
			options = []cli.Option{cli.KeepKind(keptSalons)}
		}
	}
	var out, errs strings.Builder
	code = cli.Run(s.t.Context(), append([]string{verb, s.path, id}, args...), nil, &out, &errs, options...)
	return code, out.String(), errs.String()
}

// run runs a command that must succeed, and returns its standard output.
func (s *salonSite) run(verb, id string, args ...string) string {
	s.t.Helper()
	code, out, errs := s.try(verb, id, args...)
	require.Zero(s.t, code, "%s %q: %s", verb, args, errs)
	return out
}

// search returns the inspector's answer to a search in one game.
func (s *salonSite) search(id, where string) string {
	s.open()
	w, query := httptest.NewRecorder(), url.Values{"kind": {"salon"}, "id": {id}, "where": {where}}
	r := httptest.NewRequest("GET", "http://localhost/api/find?"+query.Encode(), nil)
	r.RemoteAddr = "127.0.0.1:1"
	inspect.Handler(s.db, inspect.Options{}).ServeHTTP(w, r)
	return w.Body.String()
}

func oddKey(r *rand.Rand) (key string) {
	parts := []string{"ann", "Name", "State", "7", "-1", "1-2", ".", " ", "=", ",", "<", `"`, `\`, "[", "]", "[0]", "é", "\n", "\u00a0", "$ref", "$id", "(state)", "#1"}
	for range r.IntN(4) {
		key += parts[r.IntN(len(parts))]
	}
	return key
}

// oddSalon returns a salon with odd keys, and a function that sets one of its strings.
func oddSalon(seed uint64, kept bool) (*salon, func(string)) {
	r := rand.New(rand.NewPCG(seed, 0))
	g := &salon{Guests: []*salonGuest{{"x"}, {"x"}}, Notes: map[string]map[string]string{}, Prize: salonPrize{"x"},
		Seats: map[int]string{-1: "x", 2: "x"}, Large: map[uint64]string{1: "x", 1 << 63: "x"}}
	if kept {
		g.Host = g.Guests[1]
	}
	var outer, inner string
	for range 4 {
		outer = oddKey(r)
		g.Notes[outer] = map[string]string{}
		for range 4 {
			inner = oddKey(r)
			g.Notes[outer][inner] = "x"
		}
	}
	return g, func(text string) {
		switch seed % 10 {
		case 1:
			g.Guests[1].Name = text
		case 2:
			g.Seats[-1] = text
		case 3:
			g.Large[1<<63] = text
		case 4:
			g.Prize = salonPrize{text}
		default:
			g.Notes[outer][inner] = text
		}
	}
}

// TestPaths_RoundTrip changes one string, and passes each path that a command prints for it to each
// command that takes a path.
func TestPaths_RoundTrip(t *testing.T) {
	eachSalonSite(t, func(t *testing.T, s *salonSite) {
		long.Sample(t, (s.kept && s.running) || long.Race())
		// pathIn returns the path in the line of out that has the change.
		pathIn := func(out, after, change string) string {
			for line := range strings.Lines(out) {
				if start, _, ok := strings.Cut(line, change); ok {
					_, path, _ := strings.Cut(start, after)
					return strings.TrimSpace(path)
				}
			}
			require.Fail(t, "the change is not printed", out)
			return ""
		}
		for seed := range long.Seeds(t, long.N(t, 7, 60)) {
			play := func(id string) (erased string) {
				g, set := oddSalon(seed, s.kept)
				s.play(id, g, func(*salon) { set("secret") })
				set("")
				return string(must(json.Marshal(g)))
			}
			id := fmt.Sprint("g", seed)
			play(id)
			var diff struct{ Differences []string }
			require.NoError(t, json.Unmarshal([]byte(s.run("show", id, "-diff", "1", "-json")), &diff))
			shown := pathIn(s.run("show", id, "-diff", "1"), "", `: "x" → "secret"`)
			paths := []string{
				shown,
				pathIn(diff.Differences[0], "", `: "x" != "secret"`), // as verify, rehearse and Rebuild print it
				pathIn(s.run("log", id, "-wide"), map[bool]string{true: "changed", false: "(saved)"}[s.kept], `: "x" → "secret"`),
				pathIn(s.run("set", id, shown+"=y", "-dry-run"), "", `: "secret" → "y"`),
			}
			slices.Sort(paths)
			for i, path := range slices.Compact(paths) {
				assert.Contains(t, s.run("log", id, "-wide", "-field", path), `: "x" → "secret"`, path)
				assert.Contains(t, s.search(id, path+"=secret"), `"runs":[[2,2]]`, path)
				for verb, args := range map[string][]string{"set": {path + `=""`, "-yes"}, "redact": {"2", "-clear", path, "-yes"}} {
					other := fmt.Sprint(id, verb, i)
					want := play(other)
					s.run(verb, other, args...)
					got, _ := s.state(other)
					assert.Equal(t, want, got, "%s %s", verb, path)
				}
			}
		}
	})
}

// TestPaths_TypedByHand checks that set prints a path that the search can take, whatever was typed.
func TestPaths_TypedByHand(t *testing.T) {
	eachSalonSite(t, func(t *testing.T, s *salonSite) {
		s.play("g", &salon{Notes: map[string]map[string]string{"Bot 1": {"a,b": "x"}}})
		const typed, printed = "Notes.Bot 1.a,b", `Notes["Bot 1"]["a,b"]`
		assert.Contains(t, s.run("set", "g", typed+"=y", "-dry-run"), printed+`: "x" → "y"`)
		assert.Contains(t, s.search("g", printed+"=x"), `"runs":[[1,1]]`)
		assert.Contains(t, s.run("set", "g", typed+"=y", "-yes", "-json"), typed)
		assert.Contains(t, s.run("log", "g", "-wide", "-field", typed), printed+`: "x" → "y"`)
	})
}

func TestPaths_KeyThatKeepReserves(t *testing.T) {
	s := &salonSite{t: t, path: filepath.Join(t.TempDir(), "s.db"), kept: true}
	s.play("g", &salon{Notes: map[string]map[string]string{"$ref": {"$id": "x"}}})
	s.run("set", "g", `Notes["$ref"]["$id"]=y`, "-yes")
	got, _ := s.state("g")
	assert.Contains(t, got, `{"$ref":{"$id":"y"}}`)
	_, _, errs := s.try("set", "g", `Notes["$id"]={}`, "-yes", "-force")
	assert.Contains(t, errs, "the library maintains $id")
}

func TestPaths_StateThatIsAList(t *testing.T) {
	path, db := repairable(t)
	s := must(savepoint.Register(db, savepoint.Kind[[]int]{Name: "list"}))
	must(s.Save(t.Context(), "g", []int{1, 2}))
	repaired(t, "set", path, "g", `[""][1]=3`, "-yes") // as the inspector prints it
	assert.Equal(t, []int{1, 3}, must(s.Load(t.Context(), "g")).Value)
}
