//go:build slow

//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"container/list"
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// message looks like a generated protobuf message.
type message struct {
	state     struct{ info *int }
	sizeCache int32
	Text      string
}

func (*message) ProtoReflect() any { return nil }

type (
	instant       time.Time
	embedsMessage struct {
		message
		N int
	}
)

const keepPackage = "github.com/liap-tui/savepoint/keep"

// TestCauses_NameAWayOut triggers every cause in causes.go and checks its advice.
func TestCauses_NameAWayOut(t *testing.T) {
	const tag = "`msgpack:\"-\"`"
	var all []string
	for _, tt := range []struct {
		got []string
		fix string
	}{
		{problemsOf[hidden](), keepPackage},
		{problemsOf[mutexed](), "remove the field"},
		{problemsOf[struct{ mu *sync.RWMutex }](), "skips locks"},
		{problemsOf[struct{ *sync.Mutex }](), "skips locks"},
		{problemsOf[holder[atomic.Int64]](), "plain value"},
		{problemsOf[holder[*sync.Map]](), "plain value"},
		{problemsOf[holder[chan int]](), tag},
		{problemsOf[holder[context.CancelFunc]](), "outside the state"},
		{problemsOf[holder[net.Conn]](), "outside the state"},
		{problemsOf[struct{ conns map[string]*net.TCPConn }](), "outside the state"},
		{problemsOf[holder[*time.Timer]](), "Kind.Timer"},
		{problemsOf[holder[*rand.Rand]](), "Meta.Rand"},
		{problemsOf[holder[rand.Source]](), "Meta.Rand"},
		{problemsOf[struct{ dice *rand.Rand }](), "Meta.Rand"},
		{problemsOf[holder[list.List]](), "use a slice"},
		{problemsOf[holder[error]](), "in a string"},
		{problemsOf[holder[effect]](), "savepoint.RegisterType"},
		{problemsOf[holder[instant]](), "use time.Time"},
		{problemsOf[holder[complex64]](), "two floats"},
		{problemsOf[holder[uintptr]](), "an index"},
		{problemsOf[holder[**int]](), "single pointer"},
		{problemsOf[holder[map[*int]int]](), "MarshalText"},
		{problemsOf[holder[map[hidden]int]](), "exported fields"},
		{problemsOf[holder[map[withTime]int]](), "give the embedded field a name"},
		{problemsOf[ptrEmbedding](), "give the field a name"},
		{problemsOf[embedsScalar](), "exported name"},
		{problemsOf[twoNames](), "different name"},
		{problemsOf[interned](), "remove the option"},
		{problemsOf[omitted](), "remove omitempty"},
		{problemsOf[encodeOnly](), "add the missing method"},
		{problemsOf[twoValues](), "EncodeArrayLen"},

		// The user cannot edit these types.
		{problemsOf[message](), `add import _ "github.com/liap-tui/savepoint/protobuf"`},
		{problemsOf[holder[[]*message]](), "savepoint/protobuf"},
		{problemsOf[embedsMessage](), "savepoint/protobuf"},
		{problemsOf[holder[*slog.Logger]](), "a type of your own"},
		{problemsOf[holder[slog.Record]](), "a type of your own"},
		{problemsOf[struct{ slog.Record }](), "a type of your own"},
	} {
		if assert.Len(t, tt.got, 1, tt.fix) {
			_, fix, _ := strings.Cut(tt.got[0], "; ")
			assert.Contains(t, fix, tt.fix)
			all = append(all, tt.got[0])
		}
	}
	for _, line := range all {
		assert.NotContains(t, line, "\n")
		if strings.Contains(line, tag) {
			assert.Contains(t, line, "clears it after every event")
		}
		if strings.Contains(line, "export the") || strings.Contains(line, "an exported name") {
			assert.Contains(t, line, "`json:\"-\"`")
		}
	}

	file, err := parser.ParseFile(token.NewFileSet(), "causes.go", nil, 0)
	require.NoError(t, err)
	causes := 0
	for node := range ast.Preorder(file) {
		if lit, ok := node.(*ast.CompositeLit); ok && lit.Type.(*ast.Ident).Name == "cause" {
			what, err := strconv.Unquote(lit.Elts[0].(*ast.BasicLit).Value)
			require.NoError(t, err)
			assert.Contains(t, strings.Join(all, "\n"), what, "add a case for this cause")
			causes++
		}
	}
	assert.Greater(t, causes, 20)
}

func TestCauses_AreGrouped(t *testing.T) {
	type lobby struct {
		Done, Quit  chan int
		owner, word string
		Players     []hidden
		send        func()
	}
	got := problemsOf[lobby]()
	require.Len(t, got, 2)
	assert.Contains(t, got[0], "lobby.owner, lobby.word, lobby.Players[].b: unexported")
	assert.Contains(t, got[1], "lobby.send (func()), lobby.Done (chan int), lobby.Quit (chan int): channels")
}

// TestWriteErrors_NameAWayOut checks the advice for each value that is rejected when it is written.
func TestWriteErrors_NameAWayOut(t *testing.T) {
	codec.UseTypes(t, effects)
	type state struct {
		A, B  *point
		List  []point
		M, N  map[string]int
		Ring  *ring
		Any   any
		E     effect
		Keys  map[float64]int
		Own   foldedKey `msgpack:",omitempty"`
		Flags []bool
	}
	p, m, points, loop := &point{}, map[string]int{}, []point{{}}, &ring{}
	loop.Next = loop
	var self any
	self = &self
	for _, tt := range []struct {
		v               state
		settle, marshal string // the advice; empty if that step accepts the value
	}{
		{state{A: p, B: p}, keepPackage, ""},
		{state{A: &points[0], List: points}, keepPackage, ""},
		{state{M: m, N: m}, "maps.Clone", ""},
		{state{Ring: loop}, keepPackage, keepPackage},
		{state{Any: self}, keepPackage, keepPackage},
		{state{Any: hidden{}}, keepPackage, keepPackage},
		{state{Any: make(chan int)}, "outside the state", "outside the state"},
		{state{Any: map[any]int{1: 1}}, "use strings", "use strings"},
		{state{E: unknown{}}, "RegisterType", "RegisterType"},
		{state{Keys: map[float64]int{math.NaN(): 1}}, "use only finite", "use only finite"},
		{state{Any: foldedKey("")}, "its MarshalText method accepts", "its MarshalText method accepts"},
		{state{Flags: make([]bool, 4_000_001)}, "", "split the data"},
	} {
		_, marshal := codec.Marshal(&tt.v)
		settle := codec.SettlerOf(reflect.TypeFor[state]()).Check(&tt.v)
		for _, step := range []struct {
			err error
			fix string
		}{{settle, tt.settle}, {marshal, tt.marshal}} {
			if step.fix == "" {
				assert.NoError(t, step.err)
			} else {
				assert.ErrorContains(t, step.err, step.fix)
			}
		}
	}
}
