package savepoint_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
)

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
