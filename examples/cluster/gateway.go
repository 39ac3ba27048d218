package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"path"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint/engine/postgres"
)

// route runs the gateway until ctx is canceled.
func route(ctx context.Context, database, addr string) error {
	db, err := pgxpool.New(ctx, database)
	if err != nil {
		return err
	}
	defer db.Close()
	server := &http.Server{Addr: addr, Handler: gateway(db)}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}

// gateway forwards each connection to the server that owns the game. While the game has no owner,
// the player waits.
func gateway(db *pgxpool.Pool) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /games/{id}", &httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme = "http"
			p.Out.Host = p.In.Host // the server compares it with the browser's Origin header
		},
		Transport:    &owners{db: db, Transport: http.Transport{DialContext: (&net.Dialer{Timeout: time.Second}).DialContext}},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) {}, // the player has disconnected
	})
	return mux
}

// owners sends each request to the server that owns the game. It queries the database at most once
// per shard and retry interval, however many players are waiting.
type owners struct {
	db *pgxpool.Pool
	http.Transport

	mu    sync.Mutex
	known [shards]struct {
		addr  string
		asked time.Time
	}
}

const retry = 20 * time.Millisecond

// RoundTrip implements http.RoundTripper. It retries until a server accepts the game or the player
// disconnects.
func (o *owners) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, shard := r.Context(), shardOf(path.Base(r.URL.Path))
	for ; ctx.Err() == nil; sleep(ctx, retry) {
		to := r.Clone(ctx)
		if to.URL.Host = o.of(ctx, shard); to.URL.Host == "" {
			continue
		}
		resp, err := o.Transport.RoundTrip(to)
		if err == nil && resp.StatusCode != http.StatusMisdirectedRequest {
			return resp, nil
		}
		if err == nil {
			resp.Body.Close()
		}
	}
	return nil, ctx.Err()
}

// of returns the address of the server that owns a shard, or "" if there is none.
func (o *owners) of(ctx context.Context, shard int) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	k := &o.known[shard]
	if time.Since(k.asked) > retry {
		k.addr, _, _ = postgres.OwnerOf(ctx, o.db, schema(shard))
		k.asked = time.Now()
	}
	return k.addr
}
