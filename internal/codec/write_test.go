package codec_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/codec"
)

// marshal returns the result of codec.Marshal.
func marshal(t *testing.T, v any) []byte {
	t.Helper()
	b, err := codec.Marshal(v)
	require.NoError(t, err)
	return b
}

// A field is encoded as its value is on its own, on both sides of each limit of a short value, and
// wherever the buffer ends.
func TestAppend_ShortAndLongFields(t *testing.T) {
	values := []any{
		float32(0.5), []int(nil), []int{}, []int{127}, []int{1, 128}, []int{-1}, make([]int, 15), make([]int, 16),
		time.Time{}, time.Unix(5, 0), time.Unix(5, 6), time.Unix(1<<34-1, 6), time.Unix(1<<34, 6), time.Unix(-1, 6),
	}
	for _, n := range []int{-1, 0, 127, 128, 255, 256, 65535, 65536} {
		values = append(values, n)
	}
	for n := range 19 {
		values = append(values, "abcdefghijklmnopqrstuvwxyz"[:n])
	}
	for _, v := range values {
		for _, name := range []string{"A", strings.Repeat("A", 30), strings.Repeat("A", 31)} {
			row := reflect.StructOf([]reflect.StructField{{Name: name, Type: reflect.TypeOf(v)}})
			rows := reflect.New(reflect.ArrayOf(3, row))
			for i := range 3 {
				rows.Elem().Index(i).Field(0).Set(reflect.ValueOf(v))
			}
			want := slices.Concat([]byte{0x93}, bytes.Repeat(slices.Concat([]byte{0x81}, marshal(t, name), marshal(t, v)), 3))
			for room := range len(want) + 60 {
				memory := make([]byte, room+64)
				got, err := codec.Append(memory[:0:room], rows.Interface())
				if err != nil || !bytes.Equal(want, got) || !bytes.Equal(memory[room:], make([]byte, 64)) {
					t.Fatalf("%s: %#v in %d bytes: got %x, %v, and %x after the buffer", name, v, room, got, err, memory[room:])
				}
			}
		}
	}
}

func TestMarshal_SortsManyKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	sortsKeys(t, func(i int) int { return i - 20 })
	sortsKeys(t, func(int) int64 { return random.Int64() - math.MaxInt64/2 })
	sortsKeys(t, func(int) uint64 { return random.Uint64() >> random.IntN(64) })
	sortsKeys(t, func(i int) string { return fmt.Sprint("player-", i) })
	sortsKeys(t, func(i int) string { return strings.Repeat("\x00", i%100) + "\xff"[:i%3%2] })
	sortsKeys(t, func(i int) string { return fmt.Sprint(strings.Repeat("a long prefix", i%7), i) })
}

func sortsKeys[K cmp.Ordered](t *testing.T, key func(int) K) {
	for _, n := range []int{2, 12, 13, 3000} {
		m := map[K]int{}
		for i := range n {
			m[key(i)] = i
		}
		d := msgpack.NewDecoder(bytes.NewReader(marshal(t, m)))
		_, err := d.DecodeMapLen()
		require.NoError(t, err)
		for _, want := range slices.Sorted(maps.Keys(m)) {
			var key K
			var value int
			if err := d.DecodeMulti(&key, &value); err != nil || key != want || value != m[want] {
				t.Fatalf("of %d keys: got %v: %d, %v; want %v: %d", n, key, value, err, want, m[want])
			}
		}
	}
}
