package pgn

import (
	"fmt"
	"strconv"
	"strings"
)

// numbers checks the move numbers in a game against the count of its moves. The standard allows a
// file to omit numbers, or to write more than are needed. A number that does not match the count
// means that a move is missing or duplicated, which would assign all later moves to the wrong
// player.
type numbers struct {
	next  int64 // twice the next move's number, plus 1 if it is the second move with that number
	moves int   // number of moves read
	// plain reports that the last move was the second move with its number, but was numbered like a
	// first move: "1." instead of "1...". The next move must then have a number too.
	plain bool
}

// check counts the next move, and returns an error if the move number before it is wrong. number is
// "" if the move has no number. periods is the count of periods after the number, such as 3 in
// "12... e5".
func (c *numbers) check(number string, periods int, move string) error {
	dotted := periods > 1
	if c.plain && c.moves == 1 && (number == "" || dotted) { // Black moves first, and Black's moves carry the numbers
		c.next--
		c.plain = false
	}
	second := c.next%2 == 1
	n, err := strconv.ParseInt(number, 10, 32)
	if (number == "" && c.plain) || (number != "" && (err != nil || n != c.next/2)) || (dotted && !second) {
		want := strconv.FormatInt(c.next/2, 10) + "."
		if second {
			want += ".."
		}
		return fmt.Errorf("found %q, expected %q: a move is missing or duplicated, or the number is wrong",
			strings.TrimSpace(number+strings.Repeat(".", min(periods, 3))+" "+move), want+" "+move)
	}
	c.plain = second && number != "" && !dotted
	c.next++
	c.moves++
	return nil
}
