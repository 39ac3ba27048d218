package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"

	"github.com/liap-tui/savepoint"
)

// Two players move concurrently. The second one gets a conflict, because the game has moved on.
func ExampleIfSeq() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	_, err := games.Append(ctx, "g-1", Played{Seat: 1, Card: "9H"}, savepoint.IfSeq(1), savepoint.By("ann"))
	must(err)
	_, err = games.Append(ctx, "g-1", Played{Seat: 0, Card: "TH"}, savepoint.IfSeq(1), savepoint.By("bob"))
	var c *savepoint.ConflictError
	if errors.As(err, &c) {
		fmt.Println("wanted", c.Want, "and the game is at", c.Have)
	}
	// Output: wanted 1 and the game is at 2
}

// A request that arrives twice is applied only once.
func ExampleKey() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	for range 2 {
		head, err := games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"}, savepoint.Key("request 4711"))
		must(err)
		fmt.Println(head.Seq)
	}
	// Output:
	// 1
	// 1
}

// A retry succeeds although its seq is stale by then. A new move with that seq is a conflict.
func ExampleKey_withIfSeq() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H")
	send := func(player, key string, seenSeq uint64, move Played) {
		result, err := games.Append(ctx, "g-1", move,
			savepoint.By(player), savepoint.Key(player+"/"+key), savepoint.IfSeq(seenSeq))
		if errors.Is(err, savepoint.ErrConflict) {
			fmt.Println("the game has moved on")
			return
		}
		must(err)
		fmt.Println("seq:", result.Seq, "repeated:", result.Repeated)
	}
	send("bob", "x7", 1, Played{Seat: 1, Card: "9H"})
	send("bob", "x7", 1, Played{Seat: 1, Card: "9H"}) // The reply was lost, so Bob retries.
	send("ann", "q2", 1, Played{Seat: 0, Card: "TH"}) // Ann has not seen Bob's move.
	// Output:
	// seq: 2 repeated: false
	// seq: 2 repeated: true
	// the game has moved on
}

// A handler sends the player the reason for a rejected move, and logs every other error.
func ExampleRefusedError() {
	db, games := openGames()
	defer db.Close()
	play := func(w http.ResponseWriter, r *http.Request) {
		_, err := games.Append(r.Context(), r.FormValue("game"), Played{Seat: 1, Card: r.FormValue("card")})
		if no, ok := errors.AsType[*savepoint.RefusedError](err); ok {
			http.Error(w, no.Why.Error(), http.StatusConflict)
		} else if err != nil {
			log.Print(err)
			http.Error(w, "that did not work", http.StatusInternalServerError)
		} else {
			w.WriteHeader(http.StatusNoContent)
		}
	}
	answer := httptest.NewRecorder()
	play(answer, httptest.NewRequest(http.MethodPost, "/play?game=g-1&card=7H", nil))
	fmt.Print(answer.Code, " ", answer.Body)
	// Output: 409 seat 1 is not to play
}

// Update appends several events to one machine atomically.
func ExampleStore_Update() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	_, err := games.Update(ctx, "g-1", func(m *savepoint.Machine[Game]) error {
		if err := m.Append(Played{Seat: 0, Card: "7H"}); err != nil {
			return err
		}
		if len(m.State().Table) < 2 {
			return errors.New("two cards, please")
		}
		return nil
	})
	fmt.Println("refused:", err != nil)
	_, err = games.Load(ctx, "g-1")
	fmt.Println("nothing is stored:", errors.Is(err, savepoint.ErrNotFound))
	// Output:
	// refused: true
	// nothing is stored: true
}

// Go writes without waiting for the disk, and a single Wait covers all the writes.
func ExampleStore_Go() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	var last *savepoint.Ack
	for i, card := range []string{"7H", "9H", "TH"} {
		last = games.Go(ctx, "g-1", Played{Seat: i % 2, Card: card}) // applied or refused when it returns
	}
	head, err := last.Wait(ctx) // the acks of a machine resolve in order
	fmt.Println(head.Seq, err)
	// Output: 3 <nil>
}

// Save stores a full state, for an application that has no events.
func ExampleStore_Save() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	_, err := games.Save(ctx, "g-1", Game{Phase: "turn", Table: []string{"AS"}})
	must(err)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(st.Seq, st.Value.Table)
	// Output: 1 [AS]
}

// Two machines change together, or neither does.
func ExampleDB_Update() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	err := db.Update(ctx, func(tx *savepoint.Tx) error {
		for _, id := range []string{"g-1", "g-2"} {
			m, err := games.In(tx, id)
			if err != nil {
				return err
			}
			if err := m.Append(Played{Seat: 0, Card: "7H"}); err != nil {
				return err
			}
		}
		return nil
	})
	must(err)
	for head, err := range games.List(ctx, savepoint.ListOptions{}) {
		fmt.Println(head.ID, head.Seq, err)
	}
	// Output:
	// g-1 1 <nil>
	// g-2 1 <nil>
}

// A Deck holds the cards that have not been dealt.
type Deck struct{ Cards []int }

// Shuffled puts the cards in a random order.
type Shuffled struct{}

func (Shuffled) Apply(d *Deck, meta savepoint.Meta) error {
	d.Cards = meta.Rand().Perm(52)
	return nil
}

// This example shuffles a deck. The order is unpredictable, but every replay produces the same one,
// even after a restart.
func ExampleMeta_Rand() {
	ctx, db, decks := inMemory(savepoint.Kind[Deck]{Name: "deck", Events: savepoint.Events[Deck]{"shuffled": Shuffled{}}})
	defer db.Close()
	shuffle := func() []int {
		_, err := decks.Append(ctx, "d-1", Shuffled{})
		must(err)
		deck, err := decks.Load(ctx, "d-1")
		must(err)
		return deck.Value.Cards
	}
	first, second := shuffle(), shuffle()
	replayed, err := decks.At(ctx, "d-1", savepoint.AtSeq(1))
	fmt.Println(slices.Equal(first, second), slices.Equal(first, replayed.Value.Cards), err)
	// Output: false true <nil>
}

// A Purse holds a player's coins.
type Purse struct{ Coins int }

// Booked adds coins to a purse, or takes them out if Coins is negative.
type Booked struct{ Coins int }

func (e Booked) Check(p *Purse, _ savepoint.Meta) error {
	if p.Coins+e.Coins < 0 {
		return errors.New("not enough coins")
	}
	return nil
}

func (e Booked) Apply(p *Purse, _ savepoint.Meta) error { p.Coins += e.Coins; return nil }

func transfer(ctx context.Context, purses *savepoint.Store[Purse], from, to string, coins int, key string) error {
	return purses.DB().Update(ctx, func(tx *savepoint.Tx) error {
		if coins <= 0 {
			return errors.New("the amount must be positive")
		}
		payer, err := purses.In(tx, from, savepoint.MustExist())
		if err != nil {
			return err
		}
		payee, err := purses.In(tx, to, savepoint.MustExist())
		if err != nil {
			return err
		}
		if err := payee.Append(Booked{coins}); err != nil {
			return err
		}
		return payer.Append(Booked{-coins}) // If its Check fails, the payee gets nothing.
	}, savepoint.By(from), savepoint.Key(from+"/"+key))
}

// A payment that is sent twice is made once, and one that is rejected changes neither purse.
func ExampleDB_Update_transfer() {
	ctx, db, purses := inMemory(savepoint.Kind[Purse]{Name: "purse", Events: savepoint.Events[Purse]{"booked": Booked{}}})
	defer db.Close()
	players := []string{"ann", "bob"}
	for _, player := range players {
		_, err := purses.Append(ctx, player, Booked{10})
		must(err)
	}
	must(transfer(ctx, purses, "ann", "bob", 7, "first"))
	must(transfer(ctx, purses, "ann", "bob", 7, "first"))
	if no, ok := errors.AsType[*savepoint.RefusedError](transfer(ctx, purses, "ann", "bob", 7, "second")); ok {
		fmt.Println(no.Why)
	}
	for _, player := range players {
		purse, err := purses.Load(ctx, player)
		must(err)
		fmt.Println(player, purse.Value.Coins)
	}
	// Output:
	// not enough coins
	// ann 3
	// bob 17
}
