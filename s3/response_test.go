package s3_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// A refusal is a response to every request, and the error that it must cause.
type refusal struct {
	handler http.HandlerFunc
	kind    error
	words   string
}

const webPage = "<!DOCTYPE html><html><body>Welcome</body></html>"

// refusals are wrong settings that MinIO cannot report.
var refusals = map[string]refusal{
	"web page":           {respond(200, webPage, "Content-Type", "text/html", "ETag", `"1"`), fs.ErrInvalid, "set endpoint="},
	"empty 200":          {respond(200, ""), fs.ErrInvalid, "set endpoint="},
	"JSON":               {respond(200, `{"ok":true}`, "Content-Type", "application/json"), fs.ErrInvalid, "set endpoint="},
	"bare 404":           {respond(404, ""), fs.ErrInvalid, "(status 404) is not from an S3 store"},
	"404 page":           {respond(404, "<html><Code>NoSuchKey</Code></html>"), fs.ErrInvalid, "not from an S3 store"},
	"redirect":           {respond(307, "", "Location", "/login"), fs.ErrInvalid, "(status 307)"},
	"bare 403":           {respond(403, webPage), fs.ErrPermission, "403 Forbidden: correct the endpoint or the credentials"},
	"upload limit":       {respond(413, webPage), fs.ErrInvalid, "raise its limit"},
	"moved":              {respond(301, s3Error("PermanentRedirect", ""), "X-Amz-Bucket-Region", "eu-west-1"), fs.ErrInvalid, "(or AWS_REGION) to eu-west-1"},
	"moved, no region":   {respond(301, s3Error("PermanentRedirect", "")), fs.ErrInvalid, "to the bucket's region"},
	"malformed key":      {respond(400, s3Error("AuthorizationHeaderMalformed", "the Credential is mal-formed")), fs.ErrPermission, "correct AWS_ACCESS_KEY_ID"},
	"expired token":      {respond(400, s3Error("ExpiredToken", "")), fs.ErrPermission, "renew AWS_SESSION_TOKEN"},
	"clock":              {respond(403, s3Error("RequestTimeTooSkewed", ""), "Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)), fs.ErrInvalid, "set the correct time"},
	"encryption key":     {respond(403, s3Error("AccessDenied", "not authorized to perform: kms:Decrypt on resource")), fs.ErrPermission, "allow kms:Decrypt"},
	"archival storage":   {respond(403, s3Error("InvalidObjectState", "")), fs.ErrInvalid, "lifecycle rule"},
	"denied, any region": {respond(403, s3Error("AccessDenied", ""), "X-Amz-Bucket-Region", "auto"), fs.ErrPermission, "allow s3:"},
}

func TestResponse_Refusals(t *testing.T) {
	for name, r := range refusals {
		t.Run(name, func(t *testing.T) { assertAllFail(t, stub(t, r.handler), r.kind, r.words) })
	}
	t.Run("no TLS", func(t *testing.T) {
		endpoint := strings.Replace(forbidRequests(t), "http", "https", 1)
		assertAllFail(t, at(t, miniotest.URL(endpoint, "studio")), fs.ErrInvalid, "does not use TLS")
	})
}

func TestResponse_OutagesAreNotRetried(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"slow down":       respond(503, s3Error("SlowDown", "Reduce your request rate.")),
		"bad gateway":     respond(502, webPage),
		"rate limit":      respond(429, ""),
		"timeout":         respond(400, s3Error("RequestTimeout", "")),
		"conflict":        respond(409, s3Error("ConditionalRequestConflict", "")),
		"unknown 404":     respond(404, s3Error("NoSuchThing", "")),
		"500 with a code": respond(500, s3Error("NoSuchKey", "")),
		"new bucket":      respond(307, s3Error("TemporaryRedirect", ""), "X-Amz-Bucket-Region", "us-east-1"),
		"delayed request": respond(403, s3Error("RequestTimeTooSkewed", "")),
		"truncated 404":   respond(404, "<Error><Code>NoSuch", "Content-Length", "100"),
		"disconnect":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			to := stub(t, func(w http.ResponseWriter, r *http.Request) { requests.Add(1); handler(w, r) })
			errs := callAll(t.Context(), to)
			for _, err := range errs {
				assertFailure(t, err, outage)
			}
			assert.EqualValues(t, len(errs), requests.Load())
		})
	}
}

func TestResponse_AProxysErrorIsAnOutageOnceTheStoreHasWorked(t *testing.T) {
	var down atomic.Bool
	to := stub(t, func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			http.NotFound(w, r)
		} else {
			stored(w, r)
		}
	})
	require.NoError(t, to.Put(t.Context(), "a", nil))
	down.Store(true)
	assertAllFail(t, to, outage, "status 404")
}

func TestResponse_AnErrorWithStatus200(t *testing.T) {
	to := stub(t, respond(200, s3Error("InternalError", ""), "X-Amz-Request-Id", "1"))
	assertFailure(t, to.Put(t.Context(), "a", nil), outage, "InternalError")
	_, err := to.List(t.Context(), "")
	assertFailure(t, err, outage, "InternalError")
}

func TestResponse_OtherStoresSucceedDifferently(t *testing.T) {
	ctx := t.Context()
	assert.NoError(t, stub(t, respond(200, "", "ETag", "1", "Content-Type", "text/html")).Put(ctx, "a", nil))
	assert.NoError(t, stub(t, respond(404, s3Error("NoSuchKey", ""))).Delete(ctx, "a"))
	for body, want := range map[string]bool{"": false, "<Status>Disabled</Status>": false, "<Status>Suspended</Status>": true} {
		got, err := stub(t, respond(200, "<VersioningConfiguration>"+body+"</VersioningConfiguration>")).Versioned(ctx)
		require.NoError(t, err)
		assert.Equal(t, want, got, body)
	}
	_, err := stub(t, respond(501, s3Error("NotImplemented", ""))).Versioned(ctx)
	assertFailure(t, err, errors.ErrUnsupported)
}

// raw returns a handler that writes a response byte for byte, and closes the connection.
func raw(response func(*http.Request) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			io.WriteString(conn, response(r))
			conn.Close()
		}
	}
}

func TestResponse_TruncatedObject(t *testing.T) {
	for _, rest := range []string{"Content-Length: 10\r\n\r\nhalf", "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", "\r\nhalf"} {
		to := stub(t, raw(func(*http.Request) string { return "HTTP/1.1 200 OK\r\nETag: 1\r\n" + rest }))
		_, err := get(t.Context(), to, "a")
		assertFailure(t, err, outage, "incomplete")
		_, _, err = to.Read(t.Context(), "a")
		assertFailure(t, err, outage, "incomplete")
	}
}

func TestResponse_EchoedCredentialsAreRemoved(t *testing.T) {
	echo := func(r *http.Request) string {
		secrets := r.Header.Get("X-Amz-Security-Token") + " " + madeUp.Secret
		_, signature, _ := strings.Cut(r.Header.Get("Authorization"), "Signature=")
		return signature + " " + madeUp.ID + " " + secrets + "\t" + url.QueryEscape(secrets)
	}
	handlers := map[string]http.HandlerFunc{
		"as the response": raw(func(r *http.Request) string { return strings.ReplaceAll(echo(r), " ", ",") + "\r\n\r\n" }),
		"in a header":     raw(func(r *http.Request) string { return "HTTP/1.1 200 OK\r\n" + echo(r) + "\r\n\r\n" }),
		"as the code":     func(w http.ResponseWriter, r *http.Request) { respond(400, s3Error(echo(r), ""))(w, r) },
		"as the region":   respond(301, "", "X-Amz-Bucket-Region", madeUp.ID),
	}
	for _, status := range []int{400, 403, 500} {
		for _, code := range []string{"SignatureDoesNotMatch", "AccessDenied", "Other"} {
			handlers[fmt.Sprint(status, code)] = func(w http.ResponseWriter, r *http.Request) { respond(status, s3Error(code, echo(r)))(w, r) }
		}
	}
	for name, handler := range handlers {
		t.Run(name, func(t *testing.T) {
			for _, err := range callAll(t.Context(), stub(t, handler)) {
				require.Error(t, err)
				assertNoCredentials(t, err)
			}
		})
	}
	object, err := stub(t, stored).Get(t.Context(), "a")
	require.NoError(t, err)
	defer object.Close()
	assertNoCredentials(t, object)
}

func TestResponse_Canceled(t *testing.T) {
	cause := errors.New("shutting down")
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	to := stub(t, func(_ http.ResponseWriter, r *http.Request) { cancel(cause); <-r.Context().Done() })
	for _, err := range callAll(ctx, to) {
		assertFailure(t, err, outage)
		assert.ErrorIs(t, err, cause)
		assert.ErrorIs(t, err, context.Canceled)
	}
}

func TestSwap_Rejected(t *testing.T) {
	for name, r := range map[string]refusal{
		"bare 412":        {respond(412, ""), backup.ErrChanged, "has changed"},
		"deleted":         {respond(404, s3Error("NoSuchKey", "")), backup.ErrChanged, "has changed"},
		"501":             {respond(501, ""), errors.ErrUnsupported, "conditional writes"},
		"not implemented": {respond(400, s3Error("NotImplemented", "")), errors.ErrUnsupported, "conditional writes"},
		"invalid":         {respond(400, s3Error("InvalidArgument", "")), errors.ErrUnsupported, "conditional writes with 400 InvalidArgument"},
		"cap":             {respond(403, s3Error("AccessDenied", "Cannot upload files, storage cap exceeded.")), fs.ErrPermission, "raise the quota or cap"},
		"quota":           {respond(403, s3Error("QuotaExceeded", "")), fs.ErrPermission, "raise the quota or cap"},
		"no ETag":         {respond(200, "", "X-Amz-Request-Id", "1"), errors.ErrUnsupported, "no ETag"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := stub(t, func(w http.ResponseWriter, request *http.Request) {
				if request.Method == http.MethodGet {
					respond(200, "", "ETag", `"2"`)(w, request)
				} else {
					r.handler(w, request)
				}
			}).Swap(t.Context(), "lease", `"1"`, nil)
			assertFailure(t, err, r.kind, r.words)
		})
	}
}

func TestSwap_SendsAStrongQuotedETag(t *testing.T) {
	for _, etag := range []string{`"abc"`, `abc`, `W/"abc"`} {
		to := stub(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				assert.Equal(t, `"abc"`, r.Header.Get("If-Match"))
			}
			w.Header().Set("ETag", etag)
		})
		_, read, err := to.Read(t.Context(), "lease")
		require.NoError(t, err)
		written, err := to.Swap(t.Context(), "lease", read, nil)
		require.NoError(t, err)
		assert.Equal(t, read, written)
	}
}

func TestSwap_FindsTheFormOfETag(t *testing.T) {
	var accepted string
	var sent []string
	read := respond(200, "", "ETag", `"1"`)
	to := stub(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			read(w, r)
			return
		}
		sent = append(sent, r.Header.Get("If-Match"))
		if r.Header.Get("If-Match") != accepted {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		stored(w, r)
	})
	swap := func(accept, version string, want ...string) error {
		t.Helper()
		accepted, sent = accept, nil
		_, err := to.Swap(t.Context(), "lease", version, nil)
		assert.Equal(t, want, sent)
		return err
	}
	// A store could ignore the other form, so a condition that is really false is sent only once.
	assertFailure(t, swap(`0`, `"0"`, `"0"`), backup.ErrChanged)
	assert.NoError(t, swap(`1`, `"1"`, `"1"`, `1`))
	assert.NoError(t, swap(`1`, `"1"`, `1`), "the form is remembered")
	assertFailure(t, swap("neither", `"1"`, `1`, `"1"`), errors.ErrUnsupported, "even if the object has the expected ETag")
	current := read
	read = respond(503, "")
	assertFailure(t, swap(`"1"`, `"1"`, `1`), outage, "503")
	read = current
	assert.NoError(t, swap(`"1"`, `"1"`, `1`, `"1"`), "the store was upgraded")
}

// The store ignores a condition without quotes, and its reads lag behind its writes.
func TestSwap_OutdatedReadMakesNoSecondWinner(t *testing.T) {
	var writes atomic.Int32
	to := stub(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			respond(200, "", "ETag", `"1"`)(w, r)
		case r.Header.Get("If-Match") == `"1"` && writes.Load() > 0:
			w.WriteHeader(http.StatusPreconditionFailed)
		default:
			writes.Add(1)
			stored(w, r)
		}
	})
	_, err := to.Swap(t.Context(), "lease", `"1"`, nil)
	assert.NoError(t, err)
	_, err = to.Swap(t.Context(), "lease", `"1"`, nil)
	assert.ErrorIs(t, err, backup.ErrChanged)
	assert.EqualValues(t, 1, writes.Load())
}
