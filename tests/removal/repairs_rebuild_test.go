package removal_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// rebuild rebuilds the game under other rules.
func (s *site) rebuild(fixed rules) (rep *report.Rebuild) {
	current = fixed
	s.log.Reset()
	s.use(func(games *savepoint.Store[league]) {
		var err error
		rep, err = games.Rebuild(s.Context(), "g", savepoint.RebuildOptions{})
		require.NoError(s, err)
	})
	return rep
}

func TestRebuild_KeepsTheRepair(t *testing.T) {
	for name, c := range map[string]struct {
		set  []string
		want func(*league)
	}{
		"element":         {[]string{"Points[0]=25"}, func(l *league) { l.Points[0] = 25 }},
		"unchanged value": {[]string{"Points[0]=10", "Note=x"}, func(l *league) { l.Points[0], l.Note = 10, "x" }},
		"field":           {[]string{"Players[1].Score=7"}, func(l *league) { l.Players[1].Score = 7 }},
		"name":            {[]string{"Players[0].Name=Anne"}, func(l *league) { l.Players[0].Name = "Anne" }},
		"entry":           {[]string{"Wins.Bob=7"}, func(l *league) { l.Wins["Bob"] = 7 }},
		"removed entry":   {[]string{"Wins.Bob=(absent)"}, func(l *league) { delete(l.Wins, "Bob") }},
		"omitted field":   {[]string{"Penalty=0"}, func(*league) {}},
		"nested paths":    {[]string{"Wins.Bob=7", `Wins={"Cyd":1}`}, func(l *league) { l.Wins = map[string]int{"Cyd": 1} }},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "name" || name == "nested paths")
			s := newSite(t)
			current.penalty = 1
			s.play(won{annsName}, won{"Bob"})
			want := s.load()
			want.Points, want.Players[0].Score, want.Players[1].Score, want.Penalty = []int{20, 20}, 20, 20, 0
			c.want(&want)
			s.set(c.set...)

			rep := s.rebuild(rules{prize: 20})
			assert.Empty(t, rep.Uncorrected)
			assert.NotContains(t, s.log.String(), "could not correct")
			assert.Equal(t, want, s.load())
			assert.Zero(t, s.rebuild(current).Rebuilt, "a second Rebuild")
		})
	}
}

func TestRebuild_AfterImportAndUndo(t *testing.T) {
	s := newSite(t)
	s.play(won{annsName}, won{"Bob"})
	s.set("Points[0]=25")
	s.play(won{annsName})
	s.path = dbtest.Reimport(t, s.path, s.kind)

	assert.Empty(t, s.rebuild(rules{prize: 20}).Uncorrected)
	assert.Equal(t, []int{45, 20}, s.load().Points)
	s.use(func(games *savepoint.Store[league]) {
		require.NoError(t, dbtest.Revert(t, games, "g", savepoint.AtSeq(5)))
	})
	assert.Equal(t, []int{25, 20}, s.load().Points, "the state of the repair is corrected too")
}

func TestRebuild_NamesWhatItCannotCorrect(t *testing.T) {
	set := func(assignment string) func(*site) { return func(s *site) { s.set(assignment) } }
	for name, c := range map[string]struct {
		repair func(*site)
		fixed  rules
		why    string
	}{
		"other player":   {set("Players[0].Score=25"), rules{reversed: true}, "another player"},
		"parallel lists": {set("Points[0]=25"), rules{reversed: true}, "another player"},
		"renamed":        {set("Players[0].Name=Anne"), rules{reversed: true}, "another player"},
		"entire seat":    {set(`Players[0]={"Name":"Cyd"}`), rules{reversed: true}, "another player"},
		"list of names":  {set("Names[0]=Anne"), rules{reversed: true}, "another player"},
		"no such key":    {set("Wins.Bob=7"), rules{noWins: true}, "Wins.Bob: the state has no such place"},
		"not valid":      {set("Points[0]=25"), rules{limit: 40}, "too many points"},
		"no paths":       {func(s *site) { s.setWithoutPaths(func(l *league) { l.Points[0] = 25 }) }, rules{}, "does not list the paths"},
		"moved field": {func(s *site) {
			s.set("Penalty=3")
			s.kind.Version = savepoint.V(2, 0, 0)
			s.kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: s.kind.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) {
				if d["Penalty"] != nil {
					d["Note"] = "penalty"
				}
				delete(d, "Penalty")
				return d, nil
			}}}
		}, rules{}, "no longer exists"},
		"renamed before an import": {func(s *site) {
			s.set("Note=x")
			seed := func(path string) string {
				return base64.StdEncoding.EncodeToString(record.AppendPaths(nil, []string{path}))
			}
			file := filepath.Join(s.TempDir(), "export.jsonl")
			lines := strings.NewReplacer(`"Note":"x"`, `"Remark":"x"`, seed("Note"), seed("Remark")).Replace(s.run("export"))
			require.NoError(s, os.WriteFile(file, []byte(lines), 0o600))
			s.path = dbtest.NewPath(s.T)
			s.run("import", file)
		}, rules{}, "no longer exists"},
		"migrated": {func(s *site) {
			s.set("Points[0]=25")
			s.kind.Version, s.kind.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2)
		}, rules{}, "version 1.0.0"},
	} {
		t.Run(name, func(t *testing.T) {
			long.OneIn(t, 4)
			s := newSite(t)
			s.play(won{annsName}, won{"Bob"})
			c.repair(s)
			want := s.load()

			c.fixed.prize = 20
			rep := s.rebuild(c.fixed)
			require.Len(t, rep.Uncorrected, 1)
			assert.Contains(t, rep.Uncorrected[0], "record 5: ")
			assert.Contains(t, rep.Uncorrected[0], c.why)
			assert.Regexp(t, `WARN.*could not correct.*kind=league id=g records=\[5\]`, s.log.String())
			assert.Equal(t, want, s.load(), "the repair stays")

			s.use(func(games *savepoint.Store[league]) {
				require.NoError(t, dbtest.Revert(t, games, "g", savepoint.AtSeq(4)))
			})
			assert.Empty(t, s.rebuild(current).Uncorrected, "the repair was undone")
		})
	}
}

// Ann has 10 points, and 20 under the corrected rules. The first repair is record 5.
func TestRebuild_UndoneRepair(t *testing.T) {
	const move = ""
	for name, c := range map[string]struct {
		steps  []string
		prize  int
		points int
		listed string
	}{
		"undone":            {[]string{"Points[0]=25", "Points[0]=10"}, 20, 10, "record 6: Points[0]: it may undo the repair in record 5"},
		"the correct value": {[]string{"Points[0]=20", "Points[0]=10"}, 20, 10, "record 6: Points[0]:"},
		"two attempts":      {[]string{"Points[0]=25", "Points[0]=26", "Points[0]=10"}, 20, 10, "record 7: Points[0]: it may undo the repair in record 5"},
		"the entire list":   {[]string{"Points[0]=25", "Points=[10,10]"}, 20, 10, "record 6: Points:"},
		"another between":   {[]string{"Points[0]=25", "Note=x", "Points[0]=10"}, 20, 10, "record 7: Points[0]:"},
		"a move after it":   {[]string{"Points[0]=25", "Points[0]=10", move}, 20, 30, "record 6: Points[0]:"},
		"no mistake":        {[]string{"Points[0]=25", "Points[0]=10"}, 10, 10, ""},
		"another value":     {[]string{"Points[0]=25", "Note=x", `Note=""`}, 20, 25, ""},
		"a move between":    {[]string{"Points[0]=25", move, "Points[0]=10"}, 20, 10, ""},
		"corrected since":   {[]string{"Points[0]=25", "Points[0]=10", "Points[0]=20"}, 20, 20, ""},
		"and after a move":  {[]string{"Points[0]=25", "Points[0]=10", move, "Points[0]=40"}, 20, 40, ""},
	} {
		t.Run(name, func(t *testing.T) {
			long.OneIn(t, 4)
			s := newSite(t)
			s.play(won{annsName}, won{"Bob"})
			for _, step := range c.steps {
				if step == move {
					s.play(won{annsName})
				} else {
					s.set(step)
				}
			}
			rep := s.rebuild(rules{prize: c.prize})
			assert.Equal(t, c.listed != "", strings.Contains(s.log.String(), "could not correct"))
			assert.Equal(t, c.points, s.load().Points[0])
			if c.listed == "" {
				assert.Empty(t, rep.Uncorrected)
			} else if assert.Len(t, rep.Uncorrected, 1) {
				assert.Contains(t, rep.Uncorrected[0], c.listed)
			}
		})
	}
}

// A bug has lost Cyd, and the operator has added a player in what should have been her place.
func TestRebuild_AddedElement(t *testing.T) {
	for assignment, named := range map[string]bool{
		`Players[2]={"Name":"Dan"}`: true,
		`Players[2]={"Name":"Cyd"}`: false,
		"Names[2]=Dan":              true,
		"Names[2]=Cyd":              false,
	} {
		s := newSite(t)
		current.ignored = "Cyd"
		s.play(joined{"Cyd", 50})
		s.set(assignment)
		assert.Equal(t, named, len(s.rebuild(faultyRules).Uncorrected) > 0, "%s gives %+v", assignment, s.load())
	}
}

func TestRebuild_OwnSaveIsNoRepair(t *testing.T) {
	s := newSite(t)
	saved := league{Note: "saved"}
	s.use(func(games *savepoint.Store[league]) {
		dbtest.Must(t)(games.Save(t.Context(), "g", saved, savepoint.By("kim"), savepoint.OriginAdmin))
	})
	assert.Empty(t, s.rebuild(rules{prize: 20}).Uncorrected)
	assert.Equal(t, saved, s.load())
}
