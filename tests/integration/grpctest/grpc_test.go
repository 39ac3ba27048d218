//go:build unix

package grpctest

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// move makes a unary call, and returns the name of the release and the number of the move.
func (h *host) move(c pb.TestServiceClient) string {
	const player = "\x00\xffBob"
	var trailer metadata.MD
	reply, err := c.UnaryCall(metadata.AppendToOutgoingContext(h.ctx, "player-bin", player), &pb.SimpleRequest{}, grpc.Trailer(&trailer))
	if assert.NoError(h.t, err) {
		assert.Equal(h.t, []string{player}, trailer["player-bin"])
	}
	return fmt.Sprint(reply.GetServerId(), trailer["seq"])
}

// open starts a stream, and exchanges two messages with the given release.
func (h *host) open(c pb.TestServiceClient, release string) pb.TestService_FullDuplexCallClient {
	stream, err := c.FullDuplexCall(h.ctx)
	require.NoError(h.t, err)
	for _, text := range []string{"a", "b"} {
		require.NoError(h.t, stream.Send(message(text)))
		reply, err := stream.Recv()
		require.NoError(h.t, err)
		require.Equal(h.t, release+" "+text, string(reply.Payload.Body))
	}
	return stream
}

func message(text string) *pb.StreamingOutputCallRequest {
	return &pb.StreamingOutputCallRequest{Payload: &pb.Payload{Body: []byte(text)}}
}

func TestUnary_EachCallRunsOnce(t *testing.T) {
	forEachTransport(t, func(t *testing.T, h *host) {
		exited, c := h.run("first", nil), h.dial()
		h.move(c)
		var players sync.WaitGroup
		var moves atomic.Int32
		var stop atomic.Bool
		for _, c := range []pb.TestServiceClient{c, c, c, h.dial(), h.dial(), h.dial()} {
			players.Go(func() {
				for !stop.Load() && !t.Failed() {
					h.move(c)
					moves.Add(1)
				}
			})
		}
		for _, release := range []string{"second", "third", "last"} {
			next := h.run(release, nil)
			<-exited
			exited = next
		}
		stop.Store(true)
		players.Wait()
		assert.Equal(t, fmt.Sprintf("last[%d]", moves.Load()+2), h.move(c))
	})
}

func TestUnary_Held(t *testing.T) {
	forEachTransport(t, func(t *testing.T, h *host) {
		exited, c := h.run("old", nil), h.dial()
		require.Equal(t, "old[1]", h.move(c))
		h.hold("new")
		assert.Equal(t, "new[2]", h.move(c))
		<-exited
		assert.Equal(t, "new[3]", h.move(c))
	})
}

func TestStream_Held(t *testing.T) {
	for _, endedBy := range []string{"client", "server"} {
		t.Run(endedBy, func(t *testing.T) {
			forEachTransport(t, func(t *testing.T, h *host) {
				exited, c := h.run("old", nil), h.dial()
				h.move(c)
				h.hold("new")
				stream, want := h.open(c, "new"), io.EOF
				if endedBy == "client" {
					require.NoError(t, stream.CloseSend())
				} else {
					require.NoError(t, stream.Send(message("cheat")))
					want = status.Error(codes.FailedPrecondition, "not your turn")
				}
				_, err := stream.Recv()
				require.ErrorIs(t, err, want)
				assert.Equal(t, []string{"new"}, stream.Trailer()["release"])
				<-exited
				assert.Equal(t, "new[2]", h.move(c))
			})
		})
	}
}

// An open stream does not postpone the switch, and its client is told to call again.
func TestStream_Open(t *testing.T) {
	forEachTransport(t, func(t *testing.T, h *host) {
		exited, c := h.run("old", nil), h.dial()
		stream := h.open(c, "old")
		h.run("new", nil)
		_, err := stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), err)
		<-exited
		h.open(c, "new")
	})
}
