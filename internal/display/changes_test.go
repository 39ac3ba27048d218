package display

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

func TestChanges(t *testing.T) {
	type m = map[string]any
	long := strings.Repeat("é", 30)
	for want, states := range map[string][2]m{
		"":                            {{"A": []int{1}, "$keep": 1}, {"A": m{"$id": 1, "$value": []int{1}}, "$keep": 2}},
		"B.N: 1 → 2":                  {{"A": m{"$id": 1, "N": 1}, "B": m{"$ref": 1}}, {"A": m{"$ref": 1}, "B": m{"$id": 1, "N": 2}}},
		"B: null → &A[1] (length 1)":  {{"A": []int{1, 2}, "B": nil}, {"A": []int{1, 2}, "B": m{"$ref": 0, "$at": []any{"A", 1}, "$len": 1}}},
		`A: null → external("rules")`: {{"A": nil}, {"A": m{"$external": "rules"}}},
		"A.N: 1 → 2":                  {{"A": m{"$type": "x", "$value": m{"N": 1}}}, {"A": m{"$type": "x", "$value": m{"N": 2}}}},
		"A: x(1) → y(1)":              {{"A": m{"$type": "x", "$value": 1}}, {"A": m{"$type": "y", "$value": 1}}},
		"A: 1 → 1.0":                  {{"A": 1}, {"A": 1.0}},
		`A: ..."ééééé" → ..."ééééé!"`: {{"A": long}, {"A": long + "!"}},
		"A[2]: 0 → 7":                            {{"A": []byte{0, 0, 0}}, {"A": []byte{0, 0, 7}}},
		"A[0]: 1 → 0; A[1]: 0 → 1":               {{"A": []int{1, 0, 0}}, {"A": []int{0, 1, 0}}},
		"A[1]: 2 → (absent)":                     {{"A": []int{1, 2, 3, 4}}, {"A": []int{1, 3, 4}}},
		"A[0]: (absent) → 9; A[3]: 4 → (absent)": {{"A": []int{1, 2, 3, 4}}, {"A": []int{9, 1, 2, 3}}},
		"A: [1,1,3,4,5] → [2,3,5,6]":             {{"A": []int{1, 1, 3, 4, 5}}, {"A": []int{2, 3, 5, 6}}},
		"A[1]: 1 → 2; A[2]: (absent) → 3":        {{"A": []any{long, 1}}, {"A": []any{long, 2, 3}}},
		"A[0].N: 1 → 2; A[1]: (absent) → 3":      {{"A": []any{m{"N": 1}}}, {"A": []any{m{"N": 2}, 3}}},
		`A["3"]: 1 → (absent)`:                   {{"A": m{"3": 1}}, {"A": m{}}},
	} {
		var docs [2]Document
		for i, state := range states {
			doc, err := codec.Normalize(state)
			require.NoError(t, err)
			docs[i] = Document{doc, doc}
		}
		assert.Equal(t, want, Join(newComparer(schema{kept: true}).changes(docs[0], docs[1])))
	}
}
