package cli

import (
	"io"
	"iter"

	"github.com/liap-tui/savepoint/internal/pgn"
	"github.com/liap-tui/savepoint/internal/textfile"
)

// pgnObjects returns the games of a file in PGN: for each one an object for its beginning, one for each move, and one for its result.
//
// A mapping file can name these fields of them. There are moves, and no board.
//
//   - tags: the head of the game, such as tags.White.
//   - name: the day, the players and the round; the time of day instead of the round if only that is known, as in the
//     games of lichess and chess.com; the event if there are no players.
//   - time: when the game began, if the head has at least the day. A date such as 01.05.2024 or 2024.02.31 is refused.
//   - game, record: the number of the game in the file, and that of the object in the game.
//   - ply, number, colour, player, move: of a move; number goes on from the position in which the game begins (FEN).
//   - result: in the last object.
//   - comment, variations, nags: what belongs to the object. nags are assessments: $1 is also that of a move with "!".
//
// examples/import/pgn.json takes name as the id. Two games with the same name are refused before one is stored: put
// another field into the id, such as "{name}, {tags.Event}".
//
// The file may be in UTF-8, UTF-16 or Latin-1. Lines that begin with % are for other programs, and left out. These
// faults end the import, which names the line:
//
//   - a word that is no move;
//   - a number before a move that is not that of the count, as in "1. e4 2. Nf3". Numbers may be left out, and a game
//     from a position may be numbered from 1 on;
//   - a comment with the head of a game in it, or with moves and another "{": its "}" is missing.
func pgnObjects(in io.Reader) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		for o, err := range pgn.Objects(textfile.NewReader(in)) {
			if !yield(object{o.Line, o.Fields}, err) {
				return
			}
		}
	}
}
