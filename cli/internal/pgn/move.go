package pgn

import (
	"regexp"
	"strconv"
	"strings"
)

// suffixes maps move suffix annotations to their numeric annotation glyphs (NAGs).
var suffixes = map[string]string{"!": "$1", "?": "$2", "!!": "$3", "??": "$4", "!?": "$5", "?!": "$6"}

// signs maps the symbols that evaluate a position, such as +- or ±, to their numeric annotation
// glyphs (NAGs). These symbols are written as separate words, not as suffixes of a move.
var signs = map[string]string{
	"=": "$10", "∞": "$13", "+=": "$14", "+/=": "$14", "⩲": "$14", "=+": "$15", "=/+": "$15", "⩱": "$15", "+/-": "$16", "±": "$16", "-/+": "$17", "∓": "$17",
	"+-": "$18", "-+": "$19", "RR": "$145", "N": "$146",
}

var results = map[string]string{"1-0": "1-0", "0-1": "0-1", "1/2-1/2": "1/2-1/2", "1/2": "1/2-1/2", "½-½": "1/2-1/2", "*": "*"}

const enPassant = "e.p."

// moves matches the forms of a move: a piece move in short or long algebraic notation, including
// the UCI form; castling; a piece drop; and a null move. The piece letters may be in any language.
var moves = regexp.MustCompile(`^(?:` +
	`[A-Z♔-♟]?[a-h]?[1-8]?[-x:]?(?:[a-h][1-8]|[a-h][18](?:=?[A-Z♔-♟]|=?[qrbnk]))` +
	`|O-O(?:-O)?|0-0(?:-0)?|o-o(?:-o)?` +
	`|[A-Z]?@[a-h][1-8]` +
	`|--|Z0|0000|@@@@|null|pass` +
	`)(?:\+{1,2}|#)?$`)

// These patterns recognize a pawn promotion.
var (
	toLastRank = regexp.MustCompile(`^(?:[a-h][1-8]?[-x:]?)?[a-h][18]$`)
	piece      = regexp.MustCompile(`^[A-Z♔-♟qrbnk]$`)
)

// position describes the start of a game: the move number and the side to move.
type position struct {
	number int64
	black  bool
}

// positionOf returns the move number and the side to move from a position in Forsyth-Edwards
// Notation (FEN). The side to move is the second field. The move number is taken from the last
// numeric field, because chess variants add fields.
func positionOf(fen string) position {
	p := position{number: 1}
	for i, field := range strings.Fields(fen) {
		if i == 1 {
			p.black = field == "b"
		}
		if n, err := strconv.ParseInt(field, 10, 32); err == nil && i > 4 && n > 0 {
			p.number = n
		}
	}
	return p
}
