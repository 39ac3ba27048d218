package invariant_test

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// board maps squares to pieces for each side, for example "e1" to "K".
type board struct {
	White, Black map[string]string
	Ply          int
}

func newBoard() board {
	b := board{White: map[string]string{}, Black: map[string]string{}}
	for i, piece := range strings.Split("RNBQKBNR", "") {
		file := "abcdefgh"[i : i+1]
		b.White[file+"1"], b.White[file+"2"], b.Black[file+"7"], b.Black[file+"8"] = piece, "P", "P", piece
	}
	return b
}

// moved is a move in standard algebraic notation.
type moved struct{ SAN string }

var san = regexp.MustCompile(`^([KQRBN]?)([a-h]?[1-8]?)(x?)([a-h][1-8])=?([QRBN]?)`)

func (e moved) Apply(b *board, _ savepoint.Meta) error {
	own, other, home, ahead := b.White, b.Black, "1", 1
	if b.Ply++; b.Ply%2 == 0 {
		own, other, home, ahead = other, own, "8", -1
	}
	if files, ok := map[string]string{"O-O": "hfg", "O-O-O": "adc"}[strings.TrimRight(e.SAN, "+#")]; ok {
		delete(own, "e"+home)
		delete(own, files[:1]+home)
		own[files[1:2]+home], own[files[2:]+home] = "R", "K"
		return nil
	}
	m := san.FindStringSubmatch(e.SAN)
	if m == nil {
		return fmt.Errorf("%q is no move", e.SAN)
	}
	piece, to := (m[1] + "P")[:1], m[4]
	move := func(own, other map[string]string, from string) {
		if piece == "P" && m[3] == "x" && other[to] == "" {
			delete(other, to[:1]+from[1:]) // en passant
		}
		delete(own, from)
		delete(other, to)
		own[to] = (m[5] + piece)[:1]
	}
	var origins []string
	for from, p := range own {
		if p == piece && strings.Contains(from, m[2]) && reaches(own, other, from, to, ahead, m[3] == "x") {
			own, other := maps.Clone(own), maps.Clone(other)
			if move(own, other, from); !inCheck(own, other, ahead) {
				origins = append(origins, from)
			}
		}
	}
	if len(origins) != 1 {
		return fmt.Errorf("%s can be played from %q", e.SAN, origins)
	}
	move(own, other, origins[0])
	return nil
}

func inCheck(own, other map[string]string, ahead int) bool {
	for king, piece := range own {
		if piece != "K" {
			continue
		}
		for from := range other {
			if reaches(other, own, from, king, -ahead, true) {
				return true
			}
		}
	}
	return false
}

func reaches(own, other map[string]string, from, to string, ahead int, takes bool) bool {
	dx, dy := int(to[0])-int(from[0]), int(to[1])-int(from[1])
	steps, straight, diagonal := max(dx, -dx, dy, -dy), dx*dy == 0, dx*dx == dy*dy
	var ok bool
	switch own[from] {
	case "N":
		return dx*dx+dy*dy == 5
	case "K":
		ok = steps == 1
	case "Q":
		ok = straight || diagonal
	case "R":
		ok = straight
	case "B":
		ok = diagonal
	case "P":
		ok = (takes && diagonal && dy == ahead) || (!takes && dx == 0 && (dy == ahead || dy == 2*ahead))
	}
	for i := 1; ok && i < steps; i++ {
		square := []byte{from[0] + byte(i*dx/steps), from[1] + byte(i*dy/steps)}
		ok = own[string(square)] == "" && other[string(square)] == ""
	}
	return ok
}

// These read games in PGN that have no variations.
var (
	pgnRemarks = regexp.MustCompile(`(?m)^\[.*$|\{[^}]*\}`)             // tags and comments
	pgnTokens  = regexp.MustCompile(`([A-Za-z]\S+)|1-0|0-1|1/2-1/2|\*`) // a move, or the result
)

// TestChess learns from every other game in the file that SAVEPOINT_PGN names, and evaluates on the
// rest. The figures in the manual come from Magnus Carlsen's games in Carlsen.pgn of
// github.com/marcel/pawn.
func TestChess(t *testing.T) {
	path := os.Getenv("SAVEPOINT_PGN")
	if path == "" {
		t.Skip("no games of chess: name a file with 2,000 of them in SAVEPOINT_PGN")
	}
	text := pgnRemarks.ReplaceAllString(string(must(os.ReadFile(path))), "")
	kind := savepoint.Kind[board]{Name: "chess", New: newBoard, Events: savepoint.Events[board]{"moved": moved{}}, Unrecorded: true}
	seen, seenGames := open(t, kind)
	fresh, freshGames := open(t, kind)
	var moves []savepoint.Event[board]
	n := 0
	for _, token := range pgnTokens.FindAllStringSubmatch(text, -1) {
		if move := token[1]; move != "" {
			moves = append(moves, moved{move})
		} else if len(moves) > 0 && n < 2000 {
			play(t, []*savepoint.Store[board]{seenGames, freshGames}[n%2], fmt.Sprint("game-", n), moves...)
			n, moves = n+1, nil
		}
	}
	require.Equal(t, 2000, n, "games")
	rules := learn(t, seen, "chess")
	t.Log(rules)
	assert.Contains(t, texts(rules), "the length of `Black` and the length of `White` are at most 16")
	for _, side := range []string{"White", "Black"} {
		assert.Regexp(t, "\n`"+side+`\.\*`+"` holds (.*, )?1 of 'K'.* at most 8 of 'P'", rules.String())
	}
	for rule, games := range alarms(t, rules, fresh) {
		assert.LessOrEqual(t, games, 1, rule)
	}
}
