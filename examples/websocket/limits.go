package main

import (
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// A limit applies to all clients together, and to each one.
type limit struct{ total, perClient int }

// A quota counts what clients are using. It starts empty after each deploy.
type quota struct {
	limit
	setting string // for the log

	mu     sync.Mutex
	all    int
	used   map[string]int
	warned time.Time
}

func newQuota(setting string, l limit) *quota {
	return &quota{limit: l, setting: setting, used: map[string]int{}}
}

// take counts one use until release is called. It returns nil if that would exceed factor times the
// limit. The unknown client "" may be many people, so only the total applies to it.
func (q *quota) take(client string, factor int) (release func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.all/factor >= q.total || (client != "" && q.used[client]/factor >= q.perClient) {
		if time.Since(q.warned) > time.Minute {
			q.warned = time.Now()
			go slog.Warn("a limit is reached; raise the setting, or its variant that ends in _PER_CLIENT",
				"setting", q.setting, "client", client, "used_by_client", q.used[client], "used", q.all)
		}
		return nil
	}
	q.all++
	q.used[client]++
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.all--
		if q.used[client]--; q.used[client] == 0 {
			delete(q.used, client)
		}
	}
}

// limitConnections limits how many calls of next run concurrently. It does not limit their rate,
// because everyone reconnects after a deploy. Seated players get twice the limit, so that neither
// newcomers nor their own dead connections keep them from their games.
func (s settings) limitConnections(seated func(*http.Request) bool, next http.HandlerFunc) http.HandlerFunc {
	q := newQuota("MAX_CONNECTIONS", s.connections)
	return func(w http.ResponseWriter, r *http.Request) {
		client := s.proxies.clientOf(r)
		release := q.take(client, 1)
		if release == nil && seated(r) {
			release = q.take(client, 2)
		}
		if release == nil {
			http.Error(w, "too many connections; try again later", http.StatusTooManyRequests)
			return
		}
		defer release()
		next(w, r)
	}
}

// limitTables returns a function that counts a new table for a minute. Over the limit, it rejects
// the request and returns false.
func (s settings) limitTables() func(http.ResponseWriter, *http.Request) bool {
	q := newQuota("MAX_NEW_TABLES", s.tables)
	return func(w http.ResponseWriter, r *http.Request) bool {
		release := q.take(s.proxies.clientOf(r), 1)
		if release == nil {
			w.Header().Set("Retry-After", "60")
			http.Error(w, "too many new tables; join one, or try again in a minute", http.StatusTooManyRequests)
			return false
		}
		time.AfterFunc(time.Minute, release)
		return true
	}
}

// proxies are the networks whose X-Forwarded-For header is believed.
type proxies []netip.Prefix

func (p proxies) contain(a netip.Addr) bool {
	return slices.ContainsFunc(p, func(network netip.Prefix) bool { return network.Contains(a) })
}

// clientOf returns the address that r counts against, or "" if a proxy has not named its client.
func (p proxies) clientOf(r *http.Request) string {
	client := parseIP(r.RemoteAddr)
	// Each proxy appends its own client, so whatever precedes the last stranger may be forged.
	hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
	for i := len(hops) - 1; i >= 0 && p.contain(client); i-- {
		client = parseIP(strings.TrimSpace(hops[i]))
	}
	switch {
	case !client.IsValid():
		return ""
	case client.Is6(): // One household has a whole network.
		return netip.PrefixFrom(client, 64).Masked().String()
	}
	return client.String()
}

// parseIP accepts an address with or without a port, and returns the zero Addr for anything else.
func parseIP(text string) netip.Addr {
	a, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		a = withPort.Addr()
	}
	return a.Unmap()
}
