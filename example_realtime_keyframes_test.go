package savepoint_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
)

// A Ball stands for a world whose simulation is not deterministic, as with a physics engine.
type Ball struct {
	Tick int
	X    float64
}

func (b *Ball) step(push float64) {
	b.Tick++
	b.X += push
}

// A Tape is what is stored of such a world: its latest keyframe, and the inputs since then.
type Tape struct {
	Keyframe Ball
	Inputs   []float64
}

// world simulates the ticks since the keyframe.
func (t *Tape) world() Ball {
	ball := t.Keyframe
	for _, push := range t.Inputs {
		ball.step(push)
	}
	return ball
}

// Pushed holds the input of one tick. Its Apply simulates nothing.
type Pushed struct{ Push float64 }

func (e Pushed) Apply(t *Tape, _ savepoint.Meta) error {
	t.Inputs = append(t.Inputs, e.Push)
	return nil
}

// storeTick stores a tick that the room has already simulated.
func storeTick(ctx context.Context, tape savepoint.Ref[Tape], ball Ball, push float64) *savepoint.Ack {
	return tape.GoUpdate(ctx, func(m *savepoint.Machine[Tape]) error {
		if err := m.Append(Pushed{push}); err != nil || ball.Tick%100 != 0 {
			return err
		}
		return m.Save(Tape{Keyframe: ball})
	}, savepoint.Within(100*time.Millisecond))
}

// If a simulation is not deterministic, the room keeps the world itself. It stores the inputs of
// every tick, and the entire world at every 100th.
func ExampleWithin_keyframes() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	tapes, err := savepoint.Register(db, savepoint.Kind[Tape]{
		Name:   "tape",
		Events: savepoint.Events[Tape]{"pushed": Pushed{}},
	})
	if err != nil {
		log.Fatal(err)
	}

	var ball Ball
	tape := tapes.Ref("m1")
	for range 230 {
		ball.step(0.5)
		storeTick(ctx, tape, ball, 0.5) // A real loop checks the Ack.
	}

	stored, err := tape.Load(ctx) // as after a crash
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("keyframe", stored.Value.Keyframe, "and", len(stored.Value.Inputs), "inputs give", stored.Value.world())
	// Output: keyframe {200 100} and 30 inputs give {230 115}
}
