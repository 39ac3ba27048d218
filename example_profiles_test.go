package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// A Profile is what a player owns. It never finishes.
type Profile struct {
	Name   string
	Gold   int
	Items  []string // Each item has an ID of its own.
	Grants []string // the gifts and corrections that were booked
}

// remove removes one copy of an item, so that a duplicate does not vanish unnoticed.
func (p *Profile) remove(item string) {
	if i := slices.Index(p.Items, item); i >= 0 {
		p.Items = slices.Delete(p.Items, i, i+1)
	}
}

// Named gives a player a name.
type Named struct{ Name string }

func (e Named) Apply(p *Profile, _ savepoint.Meta) error { p.Name = e.Name; return nil }

// Looted empties a chest. It has no Check that the chest is still full, which players can exploit.
type Looted struct {
	Chest string
	Gold  int
	Items []string
}

func (e Looted) Apply(p *Profile, _ savepoint.Meta) error {
	p.Gold += e.Gold
	p.Items = append(p.Items, e.Items...)
	return nil
}

// Sold and Bought are the two sides of a trade.
type (
	Sold struct {
		Item, To string
		Price    int
	}
	Bought struct {
		Item, From string
		Price      int
	}
)

func (e Sold) Check(p *Profile, _ savepoint.Meta) error {
	if !slices.Contains(p.Items, e.Item) {
		return errors.New("the seller does not own the item")
	}
	return nil
}

func (e Sold) Apply(p *Profile, _ savepoint.Meta) error {
	p.Gold += e.Price
	p.remove(e.Item)
	return nil
}

func (e Bought) Check(p *Profile, _ savepoint.Meta) error {
	if e.Price < 0 || e.Price > p.Gold {
		return errors.New("the buyer cannot pay that price")
	}
	return nil
}

func (e Bought) Apply(p *Profile, _ savepoint.Meta) error {
	p.Gold -= e.Price
	p.Items = append(p.Items, e.Item)
	return nil
}

// Granted books a gift or a correction, once for each ID.
type Granted struct {
	ID         string
	Gold       int    // may be negative, and leave a debt
	Give, Take string // items, if any
}

var errGranted = errors.New("already granted")

func (e Granted) Check(p *Profile, _ savepoint.Meta) error {
	if slices.Contains(p.Grants, e.ID) {
		return errGranted
	}
	if e.Take != "" && !slices.Contains(p.Items, e.Take) {
		return errors.New("the player no longer owns the item")
	}
	return nil
}

func (e Granted) Apply(p *Profile, _ savepoint.Meta) error {
	p.Gold += e.Gold
	p.remove(e.Take)
	if e.Give != "" {
		p.Items = append(p.Items, e.Give)
	}
	p.Grants = append(p.Grants, e.ID)
	return nil
}

func profileKind() savepoint.Kind[Profile] {
	return savepoint.Kind[Profile]{
		Name: "profile",
		Events: savepoint.Events[Profile]{
			"named": Named{}, "looted": Looted{}, "sold": Sold{}, "bought": Bought{}, "granted": Granted{},
		},
		Recorded:  true,
		Retention: savepoint.RetentionPolicy{MaxAge: 30 * 24 * time.Hour},
	}
}

// A world is a database of profiles, and of the names that they have claimed.
type world struct {
	db       *savepoint.DB
	profiles *savepoint.Store[Profile]
	names    *savepoint.Store[savepoint.Doc]
	hours    atomic.Int64 // the clock, which only the examples advance
}

// check stops the example at an error, which an application would handle.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// openWorld returns a world in which p1 has 100 gold, and p2 has a sword.
func openWorld(path string) (context.Context, *world) {
	ctx, w := context.Background(), new(world)
	var err error
	w.db, err = savepoint.Open(path, &savepoint.Options{Now: w.now})
	check(err)
	w.profiles, err = savepoint.Register(w.db, profileKind())
	check(err)
	nameKind := document.Kind("name")
	nameKind.Recorded = true
	w.names, err = savepoint.Register(w.db, nameKind)
	check(err)
	w.loot(ctx, "p1", Looted{Chest: "cellar", Gold: 100})
	w.loot(ctx, "p2", Looted{Chest: "tower", Items: []string{"sword-1"}})
	return ctx, w
}

func (w *world) now() time.Time {
	return time.Date(2026, 9, 1, int(w.hours.Load()), 0, 0, 0, time.UTC)
}

func (w *world) loot(ctx context.Context, id string, e Looted) {
	_, err := w.profiles.Append(ctx, id, e, savepoint.By(id))
	check(err)
}

func (w *world) trade(ctx context.Context, from, to, item string, price int) error {
	return w.db.Update(ctx, func(tx *savepoint.Tx) error {
		seller, err := w.profiles.In(tx, from, savepoint.MustExist())
		if err != nil {
			return err
		}
		buyer, err := w.profiles.In(tx, to, savepoint.MustExist())
		if err != nil {
			return err
		}
		return errors.Join(seller.Append(Sold{item, to, price}), buyer.Append(Bought{item, from, price}))
	})
}

// exploit lets a day pass. Then p1 empties one chest three times, and buys the sword of p2.
func (w *world) exploit(ctx context.Context) {
	w.hours.Add(24)
	for range 3 {
		w.loot(ctx, "p1", Looted{Chest: "crypt", Gold: 500})
	}
	check(w.trade(ctx, "p2", "p1", "sword-1", 1200))
}

// print prints what each player owns.
func (w *world) print(ctx context.Context) {
	for head, err := range w.profiles.List(ctx, savepoint.ListOptions{}) {
		check(err)
		p, err := w.profiles.Load(ctx, head.ID)
		check(err)
		fmt.Println(p.ID, p.Value.Gold, p.Value.Items)
	}
}

var errTaken = errors.New("that name is taken")

// rename gives a player a name that no other has, and releases the previous one.
func (w *world) rename(ctx context.Context, id, name string) error {
	return w.db.Update(ctx, func(tx *savepoint.Tx) error {
		profile, err := w.profiles.In(tx, id)
		if err != nil {
			return err
		}
		if old := profile.State().Name; old != "" {
			claim, err := w.names.In(tx, strings.ToLower(old))
			if err != nil {
				return err
			}
			if err := claim.Delete(); err != nil {
				return err
			}
		}
		claim, err := w.names.In(tx, strings.ToLower(name))
		if err != nil {
			return err
		}
		if (*claim.State())["owner"] != nil {
			return errTaken
		}
		return errors.Join(claim.Save(savepoint.Doc{"owner": id}), profile.Append(Named{name}))
	})
}

// A name is a machine of its own, so two players cannot claim it at the same time.
func Example_uniqueNames() {
	ctx, w := openWorld(savepoint.Memory)
	defer w.db.Close()
	check(w.rename(ctx, "p1", "Ann"))
	fmt.Println("taken:", errors.Is(w.rename(ctx, "p2", "ANN"), errTaken))
	check(w.rename(ctx, "p1", "Anna"))
	fmt.Println("taken:", errors.Is(w.rename(ctx, "p2", "ANN"), errTaken))
	// Output:
	// taken: true
	// taken: false
}

// payAll books a gift for every player who does not have it yet.
func (w *world) payAll(ctx context.Context, gift Granted) error {
	for head, err := range w.profiles.List(ctx, savepoint.ListOptions{}) {
		if err == nil {
			_, err = w.profiles.Append(ctx, head.ID, gift, savepoint.MustExist())
		}
		if err != nil && !errors.Is(err, errGranted) {
			return err
		}
	}
	return nil
}

// The state remembers a gift, so the job can run again after any number of moves.
func Example_giftToEveryone() {
	ctx, w := openWorld(savepoint.Memory)
	defer w.db.Close()
	gift := Granted{ID: "new-year", Gold: 50}
	check(w.payAll(ctx, gift))
	w.loot(ctx, "p3", Looted{Chest: "attic", Gold: 1})
	check(w.payAll(ctx, gift))
	w.print(ctx)
	// Output:
	// p1 150 []
	// p2 50 [sword-1]
	// p3 51 []
}

// Corrections undo an exploit, and keep all other play. The world has 600 gold afterwards, as if p1
// had emptied the chest once.
func Example_compensateAnExploit() {
	ctx, w := openWorld(savepoint.Memory)
	defer w.db.Close()
	w.exploit(ctx)

	err := w.db.Update(ctx, func(tx *savepoint.Tx) error {
		cheat, err := w.profiles.In(tx, "p1", savepoint.MustExist())
		if err != nil {
			return err
		}
		seller, err := w.profiles.In(tx, "p2", savepoint.MustExist())
		if err != nil {
			return err
		}
		return errors.Join(
			cheat.Append(Granted{ID: "ticket-4711", Gold: 1200 - 1000, Take: "sword-1"}),
			seller.Append(Granted{ID: "ticket-4711", Gold: -1200, Give: "sword-1"}),
		)
	}, savepoint.By("support"), savepoint.Because("ticket 4711"))
	check(err)
	w.print(ctx)
	// Output:
	// p1 600 []
	// p2 0 [sword-1]
}

// rewind takes the machines of a store back to t, and deletes those that did not exist then.
func rewind[S any](tx *savepoint.Tx, store *savepoint.Store[S], ids []string, t time.Time) error {
	for _, id := range ids {
		m, err := store.In(tx, id)
		if err != nil {
			return err
		}
		_, err = m.Preview(savepoint.AtTime(t))
		isNew := errors.Is(err, savepoint.ErrNoPoint) && m.Head().Created.After(t)
		switch absent := isNew || errors.Is(err, savepoint.ErrDeleted); {
		case !absent:
			err = m.RevertTo(savepoint.AtTime(t))
		case !m.Head().Deleted:
			err = m.Delete()
		default:
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changedSince returns the IDs of the machines that were written or deleted since t.
func changedSince[S any](ctx context.Context, store *savepoint.Store[S], t time.Time) (ids []string) {
	for head, err := range store.List(ctx, savepoint.ListOptions{Since: t, Deleted: true}) {
		check(err)
		ids = append(ids, head.ID)
	}
	return ids
}

// All records of a transaction have one time, so going back to an instant splits no trade.
func Example_takeEveryoneBack() {
	ctx, w := openWorld(savepoint.Memory)
	defer w.db.Close()
	check(w.rename(ctx, "p1", "Al"))
	check(w.rename(ctx, "p1", "Ann"))
	check(w.rename(ctx, "p2", "Bob"))
	check(w.trade(ctx, "p2", "p1", "sword-1", 60))
	check(w.trade(ctx, "p1", "p2", "sword-1", 10))
	t := w.now()
	w.exploit(ctx)
	check(w.rename(ctx, "p1", "Al"))
	check(w.rename(ctx, "p3", "Ann")) // p3 is a new player.
	check(w.rename(ctx, "p2", "Rich"))
	check(w.rename(ctx, "p2", "Richer"))

	profiles, names := changedSince(ctx, w.profiles, t), changedSince(ctx, w.names, t)
	check(w.db.Update(ctx, func(tx *savepoint.Tx) error {
		return errors.Join(rewind(tx, w.profiles, profiles, t), rewind(tx, w.names, names, t))
	}, savepoint.Because("ticket 4711")))

	w.print(ctx)
	for head, err := range w.names.List(ctx, savepoint.ListOptions{}) {
		check(err)
		claim, err := w.names.Load(ctx, head.ID)
		check(err)
		fmt.Println(claim.ID, claim.Value["owner"])
	}
	// Output:
	// p1 50 []
	// p2 50 [sword-1]
	// ann p1
	// bob p2
}

// restore takes one player back to t, unless that would split a transaction.
func (w *world) restore(ctx context.Context, id string, t time.Time) error {
	now, err := w.profiles.Load(ctx, id)
	if err != nil {
		return err
	}
	o := savepoint.RecoverOptions{To: savepoint.AtTime(t), IfSeq: now.Seq, DryRun: true}
	rep, err := w.profiles.Recover(ctx, id, o)
	if err != nil {
		return err
	}
	if rep.Joint > 0 {
		return fmt.Errorf("%s has had transactions with %v", id, rep.Others)
	}
	o.DryRun = false
	_, err = w.profiles.Recover(ctx, id, o)
	return err
}

// A dry run tells whether a player can be restored alone. Restoring p2 would duplicate the sword.
func Example_restoreOnePlayer() {
	ctx, w := openWorld(savepoint.Memory)
	defer w.db.Close()
	w.loot(ctx, "p3", Looted{Chest: "attic", Gold: 1})
	yesterday := w.now()
	w.exploit(ctx)
	w.loot(ctx, "p3", Looted{Chest: "crypt", Gold: 500})

	fmt.Println(w.restore(ctx, "p2", yesterday))
	check(w.restore(ctx, "p3", yesterday))
	w.print(ctx)
	// Output:
	// p2 has had transactions with [profile/p1]
	// p1 400 [sword-1]
	// p2 1200 []
	// p3 1 []
}
