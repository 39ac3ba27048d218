//go:build unix

package handover_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// A ledger records the outcome of all moves that the clients have sent.
type ledger struct {
	mu       sync.Mutex
	sent     int
	acks     []ack
	failures []error
}

type ack struct {
	number int // in the order of sending
	server string
	seq    int
}

func (l *ledger) next() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent++
	return l.sent
}

// ackedBy reports whether s has acknowledged a move with a number above after.
func (l *ledger) ackedBy(s *server, after int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.acks, func(a ack) bool { return a.server == s.Name && a.number > after })
}

func (l *ledger) failed() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.failures)
}

// request returns the body of a successful response. The client never repeats a POST by itself.
func (h *host) request(c *http.Client, method, path string, body io.Reader) (string, error) {
	req, err := http.NewRequestWithContext(h.t.Context(), method, h.scheme+"://"+h.addr+path, body)
	if err != nil {
		return "", err
	}
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, b)
	}
	return string(b), err
}

func (h *host) post(path string) string {
	h.t.Helper()
	reply, err := h.request(h.client, http.MethodPost, path, nil)
	require.NoError(h.t, err)
	return reply
}

func (h *host) sendMove(c *http.Client, number int, body io.Reader) {
	a := ack{number: number}
	reply, err := h.request(c, http.MethodPost, fmt.Sprint("/move/", number), body)
	if err == nil {
		_, err = fmt.Sscan(reply, &a.server, &a.seq)
	}
	h.moves.mu.Lock()
	defer h.moves.mu.Unlock()
	if err != nil {
		h.moves.failures = append(h.moves.failures, err)
	} else {
		h.moves.acks = append(h.moves.acks, a)
	}
}

// move makes one move, which s must acknowledge.
func (h *host) move(s *server) {
	h.t.Helper()
	number := h.moves.next()
	h.sendMove(h.client, number, nil)
	require.True(h.t, h.moves.ackedBy(s, number-1), "%s has not acknowledged the move; failures: %v", s.Name, h.moves.failed())
}

// slowMove starts a move in s that runs until finish is called.
func (h *host) slowMove(s *server) (finish func()) {
	body, w := io.Pipe()
	number := h.moves.next()
	var sending sync.WaitGroup
	sending.Go(func() { h.sendMove(h.client, number, body) })
	_, _ = w.Write([]byte{0}) // sendMove records a failure.
	s.awaitLog(fmt.Sprint("reading ", number, " "))
	return func() {
		w.Close()
		sending.Wait()
	}
}

// play makes moves until stop is called: two players keep their connections, and one does not.
func (h *host) play() (stop func()) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var players sync.WaitGroup
	for i := range 3 {
		transport := h.client.Transport.(*http.Transport).Clone()
		transport.DisableKeepAlives = i == 0
		if c := transport.TLSClientConfig; c != nil {
			c.NextProtos = slices.Clone(c.NextProtos) // Each transport modifies it.
		}
		players.Go(func() {
			defer transport.CloseIdleConnections()
			for ; ctx.Err() == nil; time.Sleep(time.Duration(8-3*i) * time.Millisecond) {
				h.sendMove(&http.Client{Transport: transport}, h.moves.next(), nil)
			}
		})
	}
	stop = func() {
		cancel()
		players.Wait()
	}
	h.t.Cleanup(stop)
	return stop
}

// awaitServing waits until s acknowledges a move that a player sends from now on.
func (h *host) awaitServing(s *server) {
	h.t.Helper()
	after := h.moves.next()
	await(h.t, s.Name+" serves", func() bool {
		if s.exited() {
			h.t.Fatalf("%s has exited: %v", s.Name, s.err)
		}
		return h.moves.ackedBy(s, after)
	})
}

// finish stops the last server, and checks the file.
func (h *host) finish(last *server) {
	h.t.Helper()
	last.stop()
	h.checkFile(last.release)
}

// checkFile checks that each acknowledged move is stored in the order that the servers reported,
// and that no move is stored twice.
func (h *host) checkFile(r release) {
	h.t.Helper()
	o := r.options(handover.Options{}, io.Discard, nil)
	o.DB.ReadOnly = true
	db, err := savepoint.Open(r.Path, o.DB)
	require.NoError(h.t, err)
	defer db.Close()
	s, err := r.register(db)
	require.NoError(h.t, err)
	g, err := s.games.Load(h.t.Context(), "g")
	require.NoError(h.t, err)
	stored := g.Value.Moves
	require.NotEmpty(h.t, h.moves.acks)
	rest, seq := stored, 0
	for _, a := range slices.SortedFunc(slices.Values(h.moves.acks), func(a, b ack) int { return a.seq - b.seq }) {
		i := slices.Index(rest, fmt.Sprint(a.number))
		require.True(h.t, i >= 0, "%+v is lost or out of order", a)
		require.Greater(h.t, a.seq, seq, "two servers have written the same record")
		rest, seq = rest[i+1:], a.seq
	}
	assert.Len(h.t, slices.Compact(slices.Sorted(slices.Values(stored))), len(stored), "a move was executed twice")
}
