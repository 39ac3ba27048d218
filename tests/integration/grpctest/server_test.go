//go:build unix

package grpctest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// waitLimit limits every wait that should not time out.
const waitLimit = 2 * time.Minute

type (
	game struct{ Moves int }
	move struct{}
)

func (move) Apply(g *game, _ savepoint.Meta) error {
	g.Moves++
	return nil
}

func register(db *savepoint.DB) (*savepoint.Store[game], error) {
	return savepoint.Register(db, savepoint.Kind[game]{Name: "game", Events: savepoint.Events[game]{"move": move{}}, Unrecorded: true})
}

type service struct {
	pb.UnimplementedTestServiceServer
	release string
	games   *savepoint.Store[game]
}

// UnaryCall makes a move. Its trailer contains the move's number and the caller's metadata.
func (s service) UnaryCall(ctx context.Context, _ *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	head, err := s.games.Append(ctx, "g", move{})
	if err != nil {
		return nil, err
	}
	trailer := metadata.MD{"seq": {fmt.Sprint(head.Seq)}, "player-bin": metadata.ValueFromIncomingContext(ctx, "player-bin")}
	return &pb.SimpleResponse{ServerId: s.release}, grpc.SetTrailer(ctx, trailer)
}

// FullDuplexCall echoes each message after the name of the release, and fails at "cheat".
func (s service) FullDuplexCall(stream pb.TestService_FullDuplexCallServer) error {
	stream.SetTrailer(metadata.Pairs("release", s.release))
	for {
		m, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case string(m.Payload.Body) == "cheat":
			return status.Error(codes.FailedPrecondition, "not your turn")
		}
		if err := stream.Send(&pb.StreamingOutputCallResponse{Payload: &pb.Payload{Body: fmt.Appendf(nil, "%s %s", s.release, m.Payload.Body)}}); err != nil {
			return err
		}
	}
}

// A host is a database file and a port.
type host struct {
	t        *testing.T
	ctx      context.Context
	path     string
	listener net.Listener
	tls      *tls.Config  // nil for unencrypted HTTP/2
	active   atomic.Int32 // how often a connection has become active
}

func forEachTransport(t *testing.T, f func(*testing.T, *host)) {
	t.Parallel()
	for name, config := range map[string]*tls.Config{"h2c": nil, "tls": selfSigned(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
			defer cancel()
			f(t, &host{t: t, ctx: ctx, path: filepath.Join(t.TempDir(), "games.db"), listener: l, tls: config})
		})
	}
}

func selfSigned(t *testing.T) *tls.Config {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

func (h *host) newServer() *http.Server {
	s := &http.Server{TLSConfig: h.tls.Clone(), ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateActive {
			h.active.Add(1)
		}
	}}
	if h.tls == nil {
		s.Protocols = new(http.Protocols)
		s.Protocols.SetHTTP1(true)
		s.Protocols.SetUnencryptedHTTP2(true)
	}
	return s
}

// run starts a release, which calls starting while requests wait, unless it is nil. The result is
// closed when the release has exited.
func (h *host) run(release string, starting func()) <-chan struct{} {
	o := handover.Options{
		Path: h.path, Listen: func() (net.Listener, error) { return h.listener, nil }, Server: h.newServer,
		Timeout: waitLimit, Logger: slog.New(slog.NewTextHandler(h.t.Output(), nil)),
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		assert.NoError(h.t, handover.Serve(h.ctx, o, register, func(_ context.Context, games *savepoint.Store[game]) http.Handler {
			if starting != nil {
				starting()
			}
			s := grpc.NewServer()
			pb.RegisterTestServiceServer(s, service{release: release, games: games})
			return s
		}))
	}()
	h.t.Cleanup(func() { <-exited })
	return exited
}

// hold starts a release, and returns while requests wait. They wait until one more call arrives.
func (h *host) hold(release string) {
	paused := make(chan struct{})
	exited := h.run(release, func() {
		before := h.active.Load()
		close(paused)
		for h.active.Load() == before && h.ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
	})
	select {
	case <-paused:
	case <-exited:
		h.t.FailNow()
	}
}

func (h *host) dial() pb.TestServiceClient {
	security := insecure.NewCredentials()
	if h.tls != nil {
		security = credentials.NewTLS(h.tls)
	}
	c, err := grpc.NewClient("passthrough:///"+h.listener.Addr().String(), grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	require.NoError(h.t, err)
	h.t.Cleanup(func() { c.Close() })
	return pb.NewTestServiceClient(c)
}
