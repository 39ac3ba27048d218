package main

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/jackc/pgx/v5/pgxpool"
)

// serve runs a server until ctx is canceled. It then releases its shards, so that the other servers
// can take them over immediately.
func serve(ctx context.Context, url, addr string, lease time.Duration) error {
	db, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer db.Close()
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	f := &fleet{db: db, url: url, addr: listener.Addr().String(), lease: lease, mine: map[int]*shard{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /games/{id}", f.connect)
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	defer server.Close()
	slog.Info("listening", "address", f.addr)
	return f.run(ctx)
}

// connect serves the player of a game, until the connection is closed or this server no longer owns
// the game.
func (f *fleet) connect(w http.ResponseWriter, r *http.Request) {
	id := r.PathValue("id")
	s := f.open(shardOf(id))
	if s == nil {
		http.Error(w, "this server does not own the game: reconnect through the gateway", http.StatusMisdirectedRequest)
		return
	}
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has already written the response
	}
	defer conn.CloseNow()
	if err := talk(s.ctx, conn, room{s.games.Ref(id), id}); err != nil && s.ctx.Err() == nil {
		slog.Warn("a connection has failed", "id", id, "error", err)
	}
}

// talk sends the state of the game, and sends it again after each move that it receives, until the
// connection is closed. After an error the player reconnects, possibly to a different server.
func talk(ctx context.Context, conn *websocket.Conn, r room) error {
	if err := r.enter(ctx); err != nil {
		return err
	}
	var refused error
	for {
		v, err := r.view(ctx)
		if err != nil {
			return err
		}
		if awaitsServer(&v.Game) {
			if err := r.enter(ctx); err != nil {
				return err
			}
			continue
		}
		if refused != nil {
			v.Refused = refused.Error()
		}
		var m Move
		if wsjson.Write(ctx, conn, v) != nil || wsjson.Read(ctx, conn, &m) != nil {
			return nil
		}
		if refused, err = r.move(ctx, m); err != nil {
			return err
		}
	}
}
