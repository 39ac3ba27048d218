package mapping

import (
	"io"
	"iter"

	"github.com/liap-tui/savepoint/cli/internal/pgn"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// pgnObjects parses the chess games in a PGN file. For each game, it yields one object for the
// start, one for each move, and one for the result.
//
// A mapping file can name the following fields of these objects. They describe the moves, not the
// board.
//
//   - tags: the header of the game, such as tags.White.
//   - name: the day, the players and the round. If the round is unknown, as in games from lichess
//     and chess.com, the time of day replaces it. If there are no players, tags.Event replaces
//     them.
//   - time: when the game began, with question marks for an unknown month or day. A date such as
//     01.05.2024 or 2024.02.31 is rejected.
//   - game, record: the number of the game in the file, and the number of the object in the game.
//   - ply, number, colour, player, move: the details of a move. number continues from the game's
//     starting position (FEN).
//   - result: set in the last object.
//   - comment, variations, nags: the object's annotations. nags are numeric annotation glyphs; a
//     move with "!" also gets $1.
//
// examples/import/pgn.json uses name as the ID. Two games with the same name are rejected before
// either is stored. In that case, add another field to the ID, as in "{name}, {tags.Event}".
//
// The file may be in UTF-8, UTF-16 or Latin-1. Lines that start with % are meant for other
// programs, and are skipped. The following errors stop the import, which reports the line:
//
//   - a word that is not a move;
//   - a move number that does not match the count, as in "1. e4 2. Nf3". Numbers may be omitted,
//     and a game that starts from a position may be numbered from 1;
//   - a comment that contains a game's header, or that contains both moves and another "{". Either
//     means that the comment's "}" is missing.
func pgnObjects(in io.Reader) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		for o, err := range pgn.Objects(textfile.NewReader(in)) {
			if !yield(object{o.Line, o.Fields}, err) {
				return
			}
		}
	}
}
