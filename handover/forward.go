package handover

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"time"
)

// A forwarder sends requests to the process that serves the file now, over the handover socket.
type forwarder struct {
	successor *peer
	proxy     httputil.ReverseProxy
}

type originKey struct{}

func (p *process) forwarder(successor *peer) *forwarder {
	return &forwarder{successor, httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "http", "successor", r.In.URL.RawQuery
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				if values, ok := r.In.Header[name]; ok { // ReverseProxy has removed them.
					r.Out.Header[name] = values
				}
			}
		},
		Transport: &http.Transport{
			DisableKeepAlives: true, DisableCompression: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return p.dialSuccessor(ctx, ctx.Value(originKey{}).(message))
			},
		},
		ErrorLog: slog.NewLogLogger(p.Logger.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				p.Logger.Warn("handover: cannot forward a request to the new process; responding with 502 Bad Gateway", "error", err)
			}
			http.Error(w, "the server is restarting", http.StatusBadGateway)
		},
	}}
}

func (f *forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	origin := message{Type: msgForward, Version: protocolVersion, Remote: r.RemoteAddr, TLS: encodeTLS(r.TLS)}
	if local, ok := ctx.Value(http.LocalAddrContextKey).(net.Addr); ok {
		origin.Network, origin.Local = local.Network(), local.String()
	}
	// A connection that cannot move must end, so that the client connects to the new process.
	_, plain := ctx.Value(connKey{}).(*plainConn)
	if movable := plain && f.successor.gone.Err() == nil; !movable && r.ProtoMajor == 1 && r.Header.Get("Upgrade") == "" {
		w.Header().Set("Connection", "close")
	}
	defer func() {
		if ctx.Err() != nil {
			_ = recover() // ReverseProxy aborts a canceled stream, which should end cleanly.
		}
	}()
	f.proxy.ServeHTTP(w, r.WithContext(context.WithValue(ctx, originKey{}, origin)))
}

// dialSuccessor connects to the handover socket, to forward one request. origin describes the
// client's connection. dialSuccessor retries until p.Timeout, because each handover replaces the
// socket. Retrying is safe, because the request is not sent until the other process has accepted
// the connection.
func (p *process) dialSuccessor(ctx context.Context, origin message) (net.Conn, error) {
	for deadline := time.Now().Add(p.Timeout); ; {
		next, err := dial(p.socket, p.Timeout)
		if next != nil {
			_ = next.send(origin) // The reply shows a failure.
			var reply message
			if reply, err = next.receiveFirst(); err == nil && reply.Type == msgAccepted {
				return next.conn, next.conn.SetDeadline(time.Time{})
			}
			next.close()
			err = errors.Join(err, next.failure(reply))
		}
		if time.Now().After(deadline) || !sleep(ctx, 10*time.Millisecond) {
			return nil, errors.Join(fmt.Errorf("no process accepts requests at %s", p.socket), err)
		}
	}
}

// acceptForwarded serves one HTTP request that the old process forwards over the connection from. m
// is the "forward" message that precedes the request.
func (p *process) acceptForwarded(from *peer, m message) error {
	state, err := m.TLS.decode()
	if err != nil {
		return err
	}
	if err := from.send(message{Type: msgAccepted}); err != nil {
		return err
	}
	_ = from.conn.SetDeadline(time.Time{}) // It fails only if reading does.
	c := &relayedConn{Conn: from.conn, local: parseAddr(m.Network, m.Local), remote: parseAddr(m.Network, m.Remote), tls: state}
	p.front.serve(p.front.relayed, p.front.track(c))
	return nil
}

// A relayedConn carries a forwarded request, and describes the client's original connection.
type relayedConn struct {
	net.Conn
	local, remote net.Addr
	tls           *tls.ConnectionState
}

func (c *relayedConn) LocalAddr() net.Addr  { return c.local }
func (c *relayedConn) RemoteAddr() net.Addr { return c.remote }

func parseAddr(network, address string) net.Addr {
	if a, err := netip.ParseAddrPort(address); err == nil {
		return net.TCPAddrFromAddrPort(a)
	}
	return &net.UnixAddr{Net: network, Name: address}
}

// tlsState is the part of a tls.ConnectionState that a forwarded request keeps.
type tlsState struct {
	Version     uint16     `json:"version"`
	CipherSuite uint16     `json:"cipher"`
	ServerName  string     `json:"server"`
	Protocol    string     `json:"protocol"`
	Chains      [][][]byte `json:"chains"` // in DER: the client's certificates, then the verified chains
}

func encodeTLS(c *tls.ConnectionState) *tlsState {
	if c == nil {
		return nil
	}
	s := &tlsState{Version: c.Version, CipherSuite: c.CipherSuite, ServerName: c.ServerName, Protocol: c.NegotiatedProtocol}
	for _, chain := range append([][]*x509.Certificate{c.PeerCertificates}, c.VerifiedChains...) {
		var raw [][]byte
		for _, cert := range chain {
			raw = append(raw, cert.Raw)
		}
		s.Chains = append(s.Chains, raw)
	}
	return s
}

func (s *tlsState) decode() (*tls.ConnectionState, error) {
	if s == nil {
		return nil, nil
	}
	c := &tls.ConnectionState{HandshakeComplete: true, Version: s.Version, CipherSuite: s.CipherSuite, ServerName: s.ServerName, NegotiatedProtocol: s.Protocol}
	for i, raw := range s.Chains {
		var chain []*x509.Certificate
		for _, der := range raw {
			cert, err := x509.ParseCertificate(der)
			if err != nil {
				return nil, fmt.Errorf("client certificate of a forwarded request: %w", err)
			}
			chain = append(chain, cert)
		}
		if i == 0 {
			c.PeerCertificates = chain
		} else {
			c.VerifiedChains = append(c.VerifiedChains, chain)
		}
	}
	return c, nil
}
