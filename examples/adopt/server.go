package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

//go:embed page.html
var page string

var errNoTable = errors.New("there is no such table")

// A Server connects players to their tables.
type Server struct {
	turnTime time.Duration
	tables   sync.Map // of *Table by ID, until the game is over
	store    *keep.Store[Table]
}

// A request is a message from a client. The first has a name and a token, the others an action.
type request struct {
	Name   string `json:"name,omitempty"`
	Token  string `json:"token,omitempty"`
	Action string `json:"action,omitempty"`
}

// A view is a message to a client: either an error, or the table as that player sees it.
type view struct {
	Error   string `json:"error,omitempty"`
	Phase   string `json:"phase,omitempty"`
	Seats   []seat `json:"seats,omitempty"`
	Pot     int    `json:"pot"`
	Moves   []Move `json:"moves,omitempty"`
	Seconds int    `json:"seconds"` // until the deadline
}

type seat struct {
	Name   string `json:"name"`
	Score  int    `json:"score"`
	You    bool   `json:"you"`
	Turn   bool   `json:"turn"`
	Online bool   `json:"online"`
}

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page) })
	mux.HandleFunc("POST /tables", s.create)
	mux.HandleFunc("GET /tables/{id}", s.connect)
	return http.NewCrossOriginProtection().Handler(mux)
}

// create opens a table and responds with its ID.
func (s *Server) create(w http.ResponseWriter, _ *http.Request) {
	t := newTable(rand.Text(), s.turnTime)
	t.mu.Lock()
	defer t.mu.Unlock()
	s.tables.Store(t.id, t) // The deadline may fire as soon as the table is saved.
	if _, err := s.store.Save(context.Background(), t.id, t); err != nil {
		log.Print(err)
		s.tables.Delete(t.id)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
		return
	}
	io.WriteString(w, t.id)
}

// connect serves one player's WebSocket.
func (s *Server) connect(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has responded.
	}
	defer conn.CloseNow()
	conn.SetReadLimit(1024)

	var hello request
	if wsjson.Read(r.Context(), conn, &hello) != nil {
		return
	}
	t, err := s.find(r.PathValue("id"))
	var p *Player
	if err == nil {
		err = s.update(t, func() (err error) {
			if p, err = t.join(hello.Name, hello.Token); err != nil {
				return err
			}
			if p.conn != nil {
				go p.conn.Close(websocket.StatusPolicyViolation, "you have joined from elsewhere")
			}
			p.conn = conn
			s.name(t, p, "join")
			return nil
		})
	}
	if err != nil {
		conn.Close(websocket.StatusPolicyViolation, err.Error())
		return
	}
	defer s.update(t, func() error {
		if p.conn == conn {
			p.conn = nil
		}
		return nil
	})

	for {
		var req request
		if wsjson.Read(r.Context(), conn, &req) != nil {
			return
		}
		if err := s.update(t, func() error {
			defer s.name(t, p, req.Action)
			return p.play(req.Action)
		}); err != nil {
			s.send(t, conn, view{Error: err.Error()})
		}
	}
}

// name saves a move with its player and action, for the history. A rejected move has changed
// nothing, so nothing is stored for it.
func (s *Server) name(t *Table, p *Player, action string) {
	s.store.Go(context.Background(), t.id, t, savepoint.By(p.name), savepoint.Because(action))
}

// expire handles a table's deadline. RunTimers expects the next one to be saved when it returns.
func (s *Server) expire(ctx context.Context, id string) error {
	t, err := s.find(id)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire()
	s.broadcast(t)
	_, err = s.store.Save(ctx, id, t, savepoint.OriginTimeout, savepoint.Because("timeout"))
	return err
}

// find returns a table that is in play, or loads one whose game is over.
func (s *Server) find(id string) (*Table, error) {
	if t, ok := s.tables.Load(id); ok {
		return t.(*Table), nil
	}
	state, err := s.store.Load(context.Background(), id)
	if err != nil {
		return nil, errNoTable
	}
	if state.Value.over() {
		return state.Value, nil
	}
	t, _ := s.tables.LoadOrStore(id, state.Value) // A repair has reopened the game.
	return t.(*Table), nil
}

// update changes a table under its lock, and tells the players.
func (s *Server) update(t *Table, change func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := change(); err != nil {
		return err
	}
	s.broadcast(t)
	return nil
}

func (s *Server) broadcast(t *Table) {
	for _, to := range t.players {
		if to.conn == nil {
			continue
		}
		v := view{Phase: t.phase, Pot: t.pot, Moves: t.moves}
		v.Seconds = max(0, int(time.Until(t.deadline).Round(time.Second).Seconds()))
		for _, p := range t.players {
			v.Seats = append(v.Seats, seat{p.name, p.score, p == to, p == t.turn, p.conn != nil})
		}
		s.send(t, to.conn, v)
	}
	if t.over() { // Once that is saved, find can load the table.
		s.store.Send(t.id, t, &t.mu, func() { s.tables.Delete(t.id) })
	}
}

// send writes a message once the table is on disk. If the write fails, it closes the connection,
// and the player can rejoin.
func (s *Server) send(t *Table, conn *websocket.Conn, v view) {
	data, _ := json.Marshal(v)
	s.store.Send(t.id, t, &t.mu, func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if conn.Write(ctx, websocket.MessageText, data) != nil {
			conn.CloseNow()
		}
	})
}
