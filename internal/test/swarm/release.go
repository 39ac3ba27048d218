package swarm

import (
	"maps"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// A release is a build of the application. With the feature "command", a run sooner or later
// deploys an update, and from then on alternates between that and the previous release. The update
// has each of these changes whose feature is on:
//
//   - "newrule": the move "double", which both releases make, scores twice; see rules.go.
//   - "laxrule": the move "dare" is allowed, which the previous Apply rejects.
//   - "newfield": the move "badge" sets a new field, and "medal" stores a new registered type. They
//     share a feature because each combination of types is slow to compile.
//   - "newmove": the move "gift" is a new event.
//   - "newphase" and "newfinal": the stages stageOvertime and stageForfeit.
//   - "newkind": see newkind.go.
//   - "minor": the minor version is 1.
//   - "major": the major version is sometimes higher, so the rollback needs Down.
type release struct {
	Version  int  // the major version
	Updated  bool // it is the update
	Previous int  // the version of the previous release, or 0 before the first update

	Undeclared bool // an import has lost the declaration of the update's rule; see opExport
	Unserved   bool // the update was rolled back in the closed file
}

// newMoves are the moves that only the update makes, with the features that add them.
var newMoves = []struct {
	feature string
	move    move
}{
	{"laxrule", move{Name: "dare"}},
	{"newfield", move{Name: "badge", N: 7}},
	{"newfield", move{Name: "medal", N: 9}},
	{"newmove", move{Name: "gift"}},
	{"newphase", move{Name: "stage", N: stageOvertime}},
	{"newfinal", move{Name: "stage", N: stageForfeit}},
}

// isNew reports whether a move needs a field, a registered type or an event that only the update has.
func (mv move) isNew() bool { return mv.Name == "badge" || mv.Name == "medal" || mv.Name == "gift" }

// has reports whether the release has the change of a feature.
func (s *setup) has(change string) bool { return s.Updated && s.on(change) }

// wentBack reports whether the previous release runs again after an update.
func (s *setup) wentBack() bool { return s.Previous > 0 && !s.Updated }

// previous returns the setup of the previous release.
func (s setup) previous() setup {
	s.Version, s.Updated, s.Undeclared = s.Previous, false, false
	return s
}

// kindVersion returns Kind.Version.
func (s *setup) kindVersion() sp.Version {
	v := schemaVersion(s.Version)
	if s.has("minor") {
		v.Minor = 1
	}
	return v
}

// A build has the types of a release.
type build struct {
	events interface {
		register(db *sp.DB, s setup, k int) (store, error)
		cliKind(s setup, k int) cli.Option
		replaced(event any) (game, bool)
	}
	kept interface {
		register(w *world, k int) (store, error)
		cliKind(s setup, k int) cli.Option
	}
}

func (s *setup) build() build {
	if s.has("newfield") {
		return buildOf[badged[newPrize]](s.Version)
	}
	return buildOf[plain[prize]](s.Version)
}

func buildOf[X holder[X]](version int) build {
	switch version {
	case 1:
		return build{program1[X](), keepProgram1[X]()}
	case 2:
		return build{program2[X](), keepProgram2[X]()}
	}
	return build{program3[X](), keepProgram3[X]()}
}

// phase returns the name that a version of the application uses for a stage.
func (s *setup) phase(version int, stage int64) string {
	if s.On["newphases"] {
		switch {
		case stage == 0 && version >= 2:
			return "lobby"
		case stage == 1 && version >= 3:
			return "match"
		}
	}
	return [...]string{"open", "play", "over", "overtime", "forfeit"}[stage]
}

// nextStages returns the stages that may follow each stage that the release knows.
func (s *setup) nextStages() map[int64][]int64 {
	next := map[int64][]int64{0: {1}, 1: {stageOver}, stageOver: {0}}
	for stage, change := range []string{stageOvertime: "newphase", stageForfeit: "newfinal"} {
		if stage := int64(stage); change != "" && s.has(change) {
			next[0], next[1] = append(next[0], stage), append(next[1], stage)
			next[stage] = []int64{stageOver}
		}
	}
	return next
}

// legal returns Kind.Legal.
func (s *setup) legal() map[string][]string {
	legal := map[string][]string{}
	for stage, next := range s.nextStages() {
		from := s.phase(s.Version, stage)
		for _, to := range next {
			legal[from] = append(legal[from], s.phase(s.Version, to))
		}
	}
	return legal
}

// mayFollow reports whether a game may go from one stage to another. After a rollback, it may leave
// a stage that the release does not know.
func (s *setup) mayFollow(from, to int64) bool {
	next, known := s.nextStages()[from]
	return from == to || !known || slices.Contains(next, to)
}

// final returns Kind.Final.
func (s *setup) final() []string {
	if s.On[allFinal] {
		return slices.Sorted(maps.Keys(s.legal()))
	}
	final := []string{s.phase(s.Version, stageOver)}
	if s.has("newfinal") {
		final = append(final, s.phase(s.Version, stageForfeit))
	}
	return final
}

// finished reports whether the release counts a game as finished.
func (s *setup) finished(g game) bool {
	return g.Core.Stage == stageOver || (g.Core.Stage == stageForfeit && s.Updated)
}
