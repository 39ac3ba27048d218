package cli_test

import (
	"encoding/json"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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
	eventSalons = savepoint.Kind[salon]{Name: "salon", Events: savepoint.Events[salon]{"opened": salonOpened{}}, Unrecorded: true}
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
	r := httptest.NewRequest("GET", inspect.URL("/api/find?"+query.Encode()), nil)
	inspect.Handler(s.db, inspect.Options{}).ServeHTTP(w, r)
	return w.Body.String()
}
