package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
)

//go:embed page.html
var page string

var (
	errNoTable  = errors.New("there is no such table")
	errNotSaved = errors.New("the server could not save that; try again")
)

// A Server connects players to their tables.
type Server struct {
	turnTime time.Duration
	tables   sync.Map // of *Table by ID, until the game is over

	// save makes a table durable, or undoes its changes. The caller must hold the table's lock.
	save func(*Table) error
	// load returns a table whose game is over.
	load func(id string) (*Table, error)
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
	if err := s.save(t); err != nil {
		s.tables.Delete(t.id)
		http.Error(w, errNotSaved.Error(), http.StatusServiceUnavailable)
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
		if err := s.update(t, func() error { return p.play(req.Action) }); err != nil {
			send(conn, view{Error: err.Error()})
		}
	}
}

// expire handles a table's deadline.
func (s *Server) expire(_ context.Context, id string) error {
	t, err := s.find(id)
	if err != nil {
		return err
	}
	return s.update(t, func() error { t.expire(); return nil })
}

func (s *Server) find(id string) (*Table, error) {
	if t, ok := s.tables.Load(id); ok {
		return t.(*Table), nil
	}
	if t, err := s.load(id); err == nil && t.over() {
		return t, nil
	}
	return nil, errNoTable
}

// update changes a table under its lock, saves it, and only then tells the players.
func (s *Server) update(t *Table, change func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := change(); err != nil {
		return err
	}
	if err := s.save(t); err != nil {
		return errNotSaved
	}
	t.broadcast()
	if t.over() {
		s.tables.Delete(t.id)
	}
	return nil
}

func (t *Table) broadcast() {
	for _, to := range t.players {
		if to.conn == nil {
			continue
		}
		v := view{Phase: t.phase, Pot: t.pot, Moves: t.moves}
		v.Seconds = max(0, int(time.Until(t.deadline).Round(time.Second).Seconds()))
		for _, p := range t.players {
			v.Seats = append(v.Seats, seat{p.name, p.score, p == to, p == t.turn, p.conn != nil})
		}
		send(to.conn, v)
	}
}

// send writes a message. If that fails, it closes the connection, and the player can rejoin.
func send(conn *websocket.Conn, v view) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if wsjson.Write(ctx, conn, v) != nil {
		conn.CloseNow()
	}
}
