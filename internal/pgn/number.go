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
	// plain means that the last move was such a second move, and was numbered without the three
	// periods. The next move must then have a number.
	plain bool
}

// check validates the next move, given the number and the count of periods that precede it.
func (c *numbers) check(number string, periods int, move string) error {
	dotted := periods > 1
	if c.plain && c.moves == 1 && (number == "" || dotted) { // Black moves first, and Black's moves carry the numbers
		c.next--
		c.plain = false
	}
	second := c.next%2 == 1
	n, err := strconv.ParseInt(number, 10, 32)
	if number == "" && c.plain || number != "" && (err != nil || n != c.next/2) || dotted && !second {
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
