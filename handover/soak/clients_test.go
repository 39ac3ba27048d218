//go:build unix

package soak_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// A client has its own connection to the server, or a new one for each request.
type client struct {
	http.Client
	url string
}

func newClient(address string, keepAlive bool) *client {
	return &client{http.Client{Transport: &http.Transport{DisableKeepAlives: !keepAlive}}, "http://" + address}
}

// post sends a request once. It follows redirects, as a browser does. The method is POST because
// net/http would repeat a GET whose connection fails.
func (c *client) post(path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return json.Unmarshal(body, out)
}

// A history is what the server has acknowledged of one game.
type history struct {
	kind, id string
	cards    []int
	last     reply
}

// play makes a move, and checks that the reply follows from the previous one.
func (h *history) play(c *client, m move) error {
	m.Number = len(h.cards) + 1
	var got reply
	if err := c.post("/"+h.kind+"/"+h.id, m, &got); err != nil {
		return fmt.Errorf("move %d failed: %w", m.Number, err)
	}
	want := reply{max(got.Release, h.last.Release), got.Schema, h.last.Seq + 1, m.Number, h.last.Sum + m.Card}
	if m.Number > 1 && got.Schema != h.last.Schema {
		want.Seq++ // The migration has a record of its own.
	}
	if got != want {
		return fmt.Errorf("%s %s after %+v: got %+v, want %+v", h.kind, h.id, h.last, got, want)
	}
	h.cards, h.last = append(h.cards, m.Card), got
	return nil
}

// A player plays one game after another.
type player struct {
	*client
	name, kind string
	length     int           // of a game in moves; 0 for a game that never ends
	pause      time.Duration // the longest time between two moves
	random     *rand.Rand

	moves atomic.Int64 // acknowledged, in all games
	games []*history   // may be read after run has returned
}

func (p *player) gameID(n int) string { return fmt.Sprintf("%s-%d", p.name, n) }

// run plays until ctx is done or a move fails. It never abandons a request.
func (p *player) run(ctx context.Context) error {
	defer p.CloseIdleConnections()
	for ctx.Err() == nil {
		h := &history{kind: p.kind, id: p.gameID(len(p.games))}
		p.games = append(p.games, h)
		for over := false; !over; {
			over = len(h.cards)+1 == p.length
			if err := h.play(p.client, move{Card: 1 + p.random.IntN(13), Last: over}); err != nil {
				return err
			}
			p.moves.Add(1)
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Duration(p.random.Int64N(int64(p.pause)))):
			}
		}
	}
	return nil
}

// A spectator holds a stream of one game.
type spectator struct {
	*client
	id     string
	player *player               // nil if the player is absent
	seen   atomic.Pointer[reply] // the latest message
}

// run opens a new stream whenever one ends, as a browser does, until ctx is done. It is an error if
// a stream cannot be opened, or if the game moves backward.
func (s *spectator) run(ctx context.Context) error {
	for {
		if err := s.follow(ctx); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("the stream of %s: %w", s.id, err)
		}
	}
}

func (s *spectator) follow(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/live/"+s.id, nil)
	if err != nil {
		return err
	}
	response, err := s.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", response.Status)
	}
	for lines := bufio.NewReader(response.Body); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return nil // A handover ends the stream.
		}
		if line == "event: gone\n" {
			return fmt.Errorf("the game is gone after %+v", s.seen.Load())
		}
		if data, ok := strings.CutPrefix(line, "data: {"); ok {
			var now reply
			if err := json.Unmarshal([]byte("{"+data), &now); err != nil {
				return err
			}
			if was := s.seen.Swap(&now); now.Moves < was.Moves || now.Sum < was.Sum || now.Release < was.Release {
				return fmt.Errorf("%+v follows %+v", now, *was)
			}
		}
	}
}
