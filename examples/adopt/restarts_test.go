package main_test

import (
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

func TestRestarts(t *testing.T) {
	savepoint.RegisterType("joker", &Joker{})
	keeptest.Restarts(t, roomKind, newRoom, func(r *Room, n int) (more bool) {
		r.round++ // Call your rules here, with the moves of a script or of a bot.
		r.pile = append(r.pile, &Joker{})
		return r.round < r.rules.rounds
	})
}
