//go:build linux

package faulttest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

const (
	thinking   = 600 * time.Millisecond // the longest random pause between a player's actions
	patience   = 400 * time.Millisecond // after this, a player also tries another server
	maxPending = 24                     // calls for each server
)

// Without reused connections, the transport never sends a request again by itself.
var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func (r *run) post(s *server, q request) (a answer, err error) {
	body, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	req, err := http.NewRequestWithContext(r.ctx, http.MethodPost, s.url, bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&a)
	return a, err
}

// attempt sends q in the background, and records the answer however late it comes. It offers a
// final answer to the channel, which may be nil.
func (r *run) attempt(s *server, q request, final chan<- answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.pending++
	start := r.clock.Add(1)
	go func() {
		a, err := r.post(s, q)
		if err != nil {
			a = answer{Outcome: unknown, Error: err.Error()}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		s.pending--
		r.history.calls = append(r.history.calls, call{q, a, s.name, start, r.clock.Add(1)})
		if a.final() {
			select {
			case final <- a:
			default:
			}
		}
	}()
}

// send tries the servers that consider the shard open, including frozen former owners, until one
// gives a final answer. It returns the zero answer if the run is aborted.
func (r *run) send(q request) answer {
	final := make(chan answer, 1)
	attempts := 0
	for i := int(r.sent.Add(1)); r.ctx.Err() == nil; i++ {
		wait := poll
		if open := r.serversThat(func(s *server) bool { return s.open && s.pending < maxPending }); len(open) > 0 {
			r.attempt(open[i%len(open)], q, final)
			if q.Op == opOnce {
				break
			}
			attempts++
			wait = patience * time.Duration(min(attempts, 10)) // retries must not overload a busy host
		}
		select {
		case a := <-final:
			return a
		case <-time.After(wait):
		}
	}
	return answer{}
}

func (r *run) newMove(id string) request {
	return request{Op: opMove, Game: id, Move: moved{Name: fmt.Sprint("m", r.clock.Add(1))}}
}

// actions are what players do. Each gets a new move, with a second game in Other.
var actions = []func(*run, request){
	func(r *run, q request) { // a move whose reply the player missed
		r.send(q)
		r.send(q)
	},
	func(r *run, q request) {
		q.Move.Timer = true
		r.send(q)
	},
	func(r *run, q request) {
		q.Op = opOnce
		r.send(q)
	},
	func(r *run, q request) { // ticks that wait in memory together, of which the last is never sent again
		ticks := []request{q, r.newMove(q.Game), r.newMove(q.Game), r.newMove(q.Game)}
		ticks[3].Op = opOnce
		for i := range ticks {
			ticks[i].Tick = true
		}
		r.race(ticks...)
	},
	func(r *run, q request) {
		q.Op = opTrade
		r.send(q)
	},
	func(r *run, q request) { // two moves for the same turn
		rival := r.newMove(q.Game)
		q.Move.Turn = r.send(request{Op: opLoad, Game: q.Game}).Seen.Moves.N + 1
		rival.Move.Turn = q.Move.Turn
		r.race(q, rival)
	},
	func(r *run, q request) { // two transactions that exclude each other
		x, y := q.Move.Name+"x", q.Move.Name+"y"
		r.race(request{Op: opClaim, Game: x, Other: y, Move: moved{Name: x}}, request{Op: opClaim, Game: y, Other: x, Move: moved{Name: y}})
	},
	func(r *run, q request) { r.send(request{Op: opLoad, Game: q.Game}) },
	func(r *run, _ request) { r.send(request{Op: opList}) },
	func(r *run, _ request) { r.send(request{Op: opList, Label: labelAt(0)}) },
	func(r *run, _ request) { r.send(request{Op: opList, Label: labelAt(1)}) },
}

// race sends requests concurrently.
func (r *run) race(requests ...request) {
	var wg sync.WaitGroup
	for _, q := range requests {
		wg.Go(func() { r.send(q) })
	}
	wg.Wait()
}

// play performs all actions in a random order, at least once and until r.finishing is set.
func (r *run) play(rng *rand.Rand) {
	for r.ctx.Err() == nil {
		for _, i := range rng.Perm(len(actions)) {
			games := rng.Perm(len(gameIDs))
			q := r.newMove(gameIDs[games[0]])
			q.Other = gameIDs[games[1]]
			start := time.Now()
			actions[i](r, q)
			if !r.finishing.Load() { // on a slow host, players leave time for timers and the projection
				r.sleep(min(time.Since(start), lease) + time.Duration(rng.Int64N(int64(thinking))))
			}
		}
		if r.finishing.Load() {
			return
		}
	}
}
