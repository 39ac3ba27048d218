//go:build slow

package cli_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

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
		long.Sample(t, s.kept && s.running)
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
