package hedge

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	ms    = time.Millisecond
	never = time.Hour
)

var errRefused, errBroken = errors.New("refused"), errors.New("broken")

// A reply is what happens to one copy.
type reply struct {
	after time.Duration
	err   error
}

type outcome struct {
	took   time.Duration
	copies int32
	doubt  bool
	err    error
}

// do sends a request whose copies get the given replies. The last reply repeats.
func do(ctx context.Context, h *Hedger, replies ...reply) outcome {
	var copies atomic.Int32
	start := time.Now()
	_, doubt, err := Do(ctx, h, Request[int]{
		Send: func(ctx context.Context) (int, error) {
			r := replies[min(int(copies.Add(1)), len(replies))-1]
			select {
			case <-time.After(r.after):
				return 0, r.err
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		},
		Refused: func(err error) bool { return err == errRefused },
		Late:    func() {},
	})
	return outcome{time.Since(start), copies.Load(), doubt, err}
}

func TestDo(t *testing.T) {
	silent, quick := reply{after: never}, reply{after: ms}
	for name, c := range map[string]struct {
		replies []reply
		want    outcome
	}{
		"healthy":             {[]reply{quick}, outcome{ms, 1, false, nil}},
		"silent member":       {[]reply{silent, quick}, outcome{251 * ms, 2, true, nil}},
		"slow request":        {[]reply{{after: 2100 * ms}}, outcome{2100 * ms, 6, true, nil}},
		"long election":       {[]reply{silent, silent, silent, silent, silent, silent, quick}, outcome{2501 * ms, 7, true, nil}},
		"failure":             {[]reply{{ms, errBroken}}, outcome{ms, 1, false, errBroken}},
		"a copy fails":        {[]reply{{after: 400 * ms}, {ms, errBroken}}, outcome{400 * ms, 2, true, nil}},
		"all are refused":     {[]reply{{300 * ms, errRefused}}, outcome{550 * ms, 2, false, errRefused}},
		"only one is refused": {[]reply{silent, {ms, errRefused}}, outcome{1251 * ms, 2, true, errRefused}},
		"context ends":        {[]reply{silent}, outcome{5100 * ms, 12, true, context.DeadlineExceeded}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5100*ms)
			defer cancel()
			if got := do(ctx, new(Hedger), c.replies...); got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
		})
	}
}

func TestDo_SoonerWhileAMemberIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hedger
		for _, c := range []struct{ pause, want time.Duration }{{0, calmDelay}, {0, alertDelay}, {alertTime, calmDelay}} {
			time.Sleep(c.pause)
			if got := do(t.Context(), &h, reply{after: never}, reply{}).took; got != c.want {
				t.Errorf("after a pause of %v: took %v, want %v", c.pause, got, c.want)
			}
		}
	})
}

func TestDo_SparesASlowCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hedger
		var last outcome
		for range 12 {
			last = do(t.Context(), &h, reply{after: 1100 * ms})
		}
		if last.copies != 1 {
			t.Errorf("sent %d copies", last.copies)
		}
	})
}

// On a busy cluster, an early copy often wins by chance.
func TestDo_JitterDoesNotProlongAnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hedger
		do(t.Context(), &h, reply{after: never}, reply{})
		for range 2 * alertTime / time.Second {
			time.Sleep(time.Second)
			do(t.Context(), &h, reply{after: ms})
			do(t.Context(), &h, reply{after: 20 * ms}, reply{after: ms})
		}
		if h.Alert() {
			t.Error("the alert has not ended")
		}
	})
}

// Many requests wait for the same election, after which the former leader is still silent.
func TestDo_OneOutageCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hedger
		for range 20 {
			go do(t.Context(), &h, reply{after: 2100 * ms})
		}
		time.Sleep(2200 * ms)
		if got := do(t.Context(), &h, reply{after: never}, reply{}).took; got != calmDelay {
			t.Errorf("took %v, want %v", got, calmDelay)
		}
	})
}
