package s3_test

import (
	"io/fs"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// page returns a list with the given elements and keys.
func page(elements string, keys ...string) string {
	for _, key := range keys {
		elements += "<Contents><Key>" + key + "</Key></Contents>"
	}
	return `<?xml version="1.0"?><ListBucketResult>` + elements + "</ListBucketResult>"
}

const (
	last = "<IsTruncated>false</IsTruncated>"
	more = "<IsTruncated>true</IsTruncated>"
)

func token(t string) string { return "<NextContinuationToken>" + t + "</NextContinuationToken>" }

func TestList_FollowsEveryKindOfPage(t *testing.T) {
	pages := map[string]string{
		"":     page(more+token("a+/="), "games/", "games/1%41"),
		"a+/=": page(more + token("b")),
		"b":    page(token("c")+"<EncodingType>url</EncodingType>", "games%2F2%2541"),
		"c":    page(last+token("ignored"), "games/3"),
	}
	names, err := stub(t, func(w http.ResponseWriter, r *http.Request) {
		respond(200, pages[r.URL.Query().Get("continuation-token")])(w, r)
	}).List(t.Context(), "")
	require.NoError(t, err)
	assert.Equal(t, []string{"1%41", "2%41", "3"}, names)
}

func TestList_RejectsWhatIsNotTheRequestedList(t *testing.T) {
	for name, body := range map[string]string{
		"list of buckets": "<ListAllMyBucketsResult></ListAllMyBucketsResult>",
		"other prefix":    page(last, "games2/a"),
		"no token":        page(more, "games/a"),
		"same token":      page(more+token("a"), "games/a"),
	} {
		t.Run(name, func(t *testing.T) {
			names, err := stub(t, respond(200, body, "X-Amz-Request-Id", "1")).List(t.Context(), "")
			assertFailure(t, err, fs.ErrInvalid, "set endpoint=")
			assert.Empty(t, names)
		})
	}
}

func TestList_TruncatedAtAnyByte(t *testing.T) {
	body := page(last, "games/a", "games/b")
	var length atomic.Int32
	to := stub(t, func(w http.ResponseWriter, r *http.Request) { respond(200, body[:length.Load()])(w, r) })
	for ; int(length.Load()) < len(body); length.Add(1) {
		_, err := to.List(t.Context(), "")
		require.Error(t, err, body[:length.Load()])
	}
	names, err := to.List(t.Context(), "")
	require.NoError(t, err)
	assert.Len(t, names, 2)
}
