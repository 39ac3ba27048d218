package textfile_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

func TestMain(m *testing.M) { os.Exit(long.Run(m)) }

// TestLines_OtherEncodings puts an invalid byte at each position of a file, and checks the line
// that is reported.
func TestLines_OtherEncodings(t *testing.T) {
	t.Parallel()
	const text = "one\n\ntwo ü\r\nthree\n€\nfive"
	for at := range len(text) + 1 {
		file := text[:at] + "\xFC" + text[at:]
		where := 1 + strings.Count(text[:at], "\n")
		_, err := textfile.DecodeJSON([]byte(file))
		assert.ErrorContains(t, err, fmt.Sprintf("line %d: ", where))
		last := 0
		for l, err := range textfile.Lines(strings.NewReader(file), nil) {
			if last = l.Number; err != nil {
				assert.ErrorIs(t, err, textfile.ErrInvalid)
				break
			}
			assert.Less(t, l.Number, where)
		}
		assert.Equal(t, where, last, "%q", file)
	}
}

// TestLines_Longest reads lines whose lengths are close to the limit or to the size of the buffer.
func TestLines_Longest(t *testing.T) {
	t.Parallel()
	const longest = 1 << 17
	most := func(begin []byte) int {
		assert.Len(t, begin, 1<<16)
		return longest
	}
	for _, size := range []int{1, 1<<16 - 1, 1 << 16, 1<<16 + 1, longest - 1, longest, longest + 3, 3 * longest} {
		for _, end := range []string{"", "\n", "\r\n", "\nnext"} {
			lines := 0
			for l, err := range textfile.Lines(strings.NewReader("first\n"+strings.Repeat("x", size)+end), most) {
				lines++
				assert.Equal(t, lines, l.Number)
				if l.Number != 2 {
					continue
				}
				if size > longest {
					assert.ErrorContains(t, err, "it is longer than", "%d", size)
				} else {
					assert.NoError(t, err)
					assert.Len(t, l.Text, size)
				}
			}
			if size <= longest && end == "\nnext" {
				assert.Equal(t, 3, lines)
			} else {
				assert.Equal(t, 2, lines)
			}
		}
	}
}
