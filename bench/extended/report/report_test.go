package report

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSheet(t *testing.T) {
	s := Sheet{Title: "t", Head: []string{"peer", "rate"}}
	s.Add("a", Number(12345))
	s.Add("long", Span(2, 1, 3))
	require.Equal(t, "### t\n\n| peer |                rate |\n|------|--------------------:|\n"+
		"| a    |               12.3k |\n| long | 2.00 (1.00 to 3.00) |\n", s.String())
	require.Equal(t, "-", Number(math.NaN()))
}
