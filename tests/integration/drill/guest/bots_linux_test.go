package guest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/require"
)

// site is nginx in the virtual machine, whose /etc/hosts has this name.
const site = "https://dice.example.com"

// bots play one game after another at two tables, and remember which moves were acknowledged.
type bots struct {
	client *http.Client
	keys   atomic.Int64
	moves  [2]atomic.Int64 // by table

	mu           sync.Mutex
	acknowledged map[string]bool // by key
}

func startBots(t *testing.T) *bots {
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(sh(t, "cat /etc/ssl/dice/fullchain.pem"))))
	b := &bots{
		client:       &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		acknowledged: map[string]bool{},
	}
	for i := range b.moves {
		go func() {
			for ; t.Context().Err() == nil; time.Sleep(time.Second) {
				b.playGame(t.Context(), &b.moves[i])
			}
		}()
	}
	return b
}

func (b *bots) playGame(ctx context.Context, moves *atomic.Int64) {
	resp, err := b.client.PostForm(site+"/tables", url.Values{"seconds": {"3600"}})
	if err != nil {
		return
	}
	resp.Body.Close()
	table := resp.Request.URL.Query().Get("table")
	if table == "" {
		return
	}
	var playing sync.WaitGroup
	for _, name := range []string{"ann", "bob"} {
		p := player{bots: b, table: table, name: name, count: moves}
		playing.Go(func() {
			const gone = 4404 // The table was lost with the disk.
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				if err := p.session(ctx); err == nil || websocket.CloseStatus(err) == gone {
					return
				}
			}
		})
	}
	playing.Wait()
}

// await waits for further moves at each table.
func (b *bots) await(t *testing.T) {
	t.Helper()
	for i := range b.moves {
		goal := b.moves[i].Load() + 4
		await(t, "the bots to play", func() bool { return b.moves[i].Load() >= goal })
	}
}

// soFar returns the keys of the acknowledged moves.
func (b *bots) soFar() map[string]bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.acknowledged)
}

// forgive omits a move from later results of soFar.
func (b *bots) forgive(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.acknowledged, key)
}

// missing returns the keys that a database lacks. No move may be stored twice.
func missing(t *testing.T, file string, keys map[string]bool) (lost []string) {
	t.Helper()
	stored := map[string]bool{}
	for _, key := range regexp.MustCompile(`move-\d+`).FindAllString(sh(t, "dicectl run export "+file), -1) {
		require.False(t, stored[key], "%s is stored twice", key)
		stored[key] = true
	}
	for key := range keys {
		if !stored[key] {
			lost = append(lost, key)
		}
	}
	return lost
}

type player struct {
	*bots
	table, name string
	count       *atomic.Int64
	unanswered  *request
}

type request struct {
	Key  string
	Move move
}

type move struct {
	Type, Name        string
	Turn, Count, Face int
}

type view struct {
	Phase           string
	Turn, Next, You int
	Cups            []struct{ Dice []int }
	Bid             struct{ Count, Face int }
}

// session plays on one connection. It returns nil when the game is over.
func (p *player) session(ctx context.Context) error {
	conn, _, err := websocket.Dial(ctx, site+"/tables/"+p.table, &websocket.DialOptions{
		HTTPClient: p.client, HTTPHeader: http.Header{"Cookie": {"dice=" + p.name}, "Origin": {site}},
	})
	if err != nil {
		return err
	}
	defer conn.CloseNow()
	var v view
	var sent request
	for v.Phase != "over" || p.unanswered != nil {
		if m := p.choose(v); p.unanswered == nil && m.Type != "" && m != sent.Move {
			time.Sleep(500 * time.Millisecond)
			p.unanswered = &request{fmt.Sprint("move-", p.keys.Add(1)), m}
		}
		if p.unanswered != nil && *p.unanswered != sent {
			sent = *p.unanswered
			if err := wsjson.Write(ctx, conn, sent); err != nil {
				return err
			}
		}
		var m struct {
			Key, Refused string
			View         *view
		}
		switch err := wsjson.Read(ctx, conn, &m); {
		case err != nil:
			return err
		case m.View != nil:
			v = *m.View
		case m.Refused != "": // After a restore, its turn may not have come yet.
			p.unanswered = nil
			return fmt.Errorf("refused: %s", m.Refused)
		case m.Key != "":
			p.unanswered = nil
			p.mu.Lock()
			p.acknowledged[m.Key] = true
			p.mu.Unlock()
			p.count.Add(1)
		}
	}
	return nil
}

func (p *player) choose(v view) move {
	switch {
	case v.Phase == "open" && v.You < 0:
		return move{Type: "join", Name: p.name}
	case v.Phase == "open" && v.You == 0 && len(v.Cups) == 2:
		return move{Type: "start"}
	case v.Phase != "playing" || v.You != v.Next:
		return move{}
	case v.Bid.Count == len(v.Cups[0].Dice)+len(v.Cups[1].Dice):
		return move{Type: "call", Turn: v.Turn}
	}
	return move{Type: "raise", Turn: v.Turn, Count: max(1, v.Bid.Count+v.Bid.Face/6), Face: v.Bid.Face%6 + 1}
}
