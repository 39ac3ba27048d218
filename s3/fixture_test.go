package s3_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// optional holds the methods of the package's targets that these tests call.
type optional interface {
	backup.Target
	Versioned(ctx context.Context) (bool, error)
}

// A target adds List to a target of the package.
type target struct{ optional }

// List returns the names on all pages, without retries.
func (to target) List(ctx context.Context, prefix string) ([]string, error) {
	return fakestore.List(ctx, to, prefix)
}

func at(t *testing.T, address string) target {
	t.Helper()
	to, err := backup.At(address)
	require.NoError(t, err)
	return target{to.(optional)}
}

// madeUp are the credentials for stubs. They are short, so only an exact match can redact them.
var madeUp = miniotest.Credentials{ID: "MADEUPID", Secret: "made/up+secret", Token: "made+up=token"}

// serve starts a server that stands in for a store, and returns its endpoint. It sets the
// environment to madeUp.
func serve(t *testing.T, handler http.HandlerFunc) string {
	miniotest.Isolate(t)
	miniotest.Setenv(t, madeUp.Env("AWS")...)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// stub returns the target s3://studio/games on a server with the given handler.
func stub(t *testing.T, handler http.HandlerFunc) target {
	return at(t, miniotest.URL(serve(t, handler), "studio/games"))
}

// respond returns a handler with a fixed response. Headers are pairs of a name and a value.
func respond(status int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func s3Error(code, message string) string {
	return fmt.Sprintf(`<?xml version="1.0"?><Error><Code>%s</Code><Message>%s</Message></Error>`, code, message)
}

func get(ctx context.Context, to backup.Target, name string) ([]byte, error) {
	r, err := to.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// callAll calls each method of a target once, and returns the errors by the method's name.
func callAll(ctx context.Context, to target) map[string]error {
	errs := map[string]error{}
	_, errs["Get"] = get(ctx, to, "a")
	_, _, errs["Read"] = to.Read(ctx, "a")
	_, errs["Swap"] = to.Swap(ctx, "a", "", []byte("data"))
	errs["Put"] = to.Put(ctx, "a", []byte("data"))
	_, errs["List"] = to.List(ctx, "")
	errs["Delete"] = to.Delete(ctx, "a")
	_, errs["Versioned"] = to.Versioned(ctx)
	return errs
}

// outage stands for an error that matches none of the identities.
var outage error

// assertFailure checks that err matches kind and no other identity, and that it is one sentence
// with the given words and without credentials.
func assertFailure(t *testing.T, err, kind error, words ...string) {
	t.Helper()
	require.Error(t, err)
	for _, k := range []error{fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported, backup.ErrChanged} {
		assert.Equal(t, k == kind, errors.Is(err, k), "whether %q matches %q", err, k)
	}
	for _, word := range words {
		assert.ErrorContains(t, err, word)
	}
	assert.NotContains(t, err.Error(), "\n")
	assert.NotContains(t, err.Error(), ". ")
	for ; err != nil; err = errors.Unwrap(err) {
		assertNoCredentials(t, err)
	}
}

// assertAllFail is assertFailure for every method of a target.
func assertAllFail(t *testing.T, to target, kind error, words ...string) {
	t.Helper()
	for method, err := range callAll(t.Context(), to) {
		require.Error(t, err, method)
		assertFailure(t, err, kind, words...)
	}
}

func assertNoCredentials(t *testing.T, value any) {
	t.Helper()
	text := fmt.Sprintf("%v %+[1]v %#[1]v %[1]s %[1]q", value)
	for _, secret := range []string{madeUp.ID, madeUp.Secret, madeUp.Token, miniotest.Root.ID, miniotest.Root.Secret} {
		assert.NotContains(t, text, secret)
		assert.NotContains(t, text, url.QueryEscape(secret))
	}
	assert.NotRegexp(t, `[0-9a-f]{64}`, text, "a signature")
}

// policy returns an IAM policy for the prefix games of a bucket. Actions are separated by spaces.
func policy(bucket, bucketActions, objectActions string) string {
	var statements []string
	for resource, actions := range map[string]string{bucket: bucketActions, bucket + "/games/*": objectActions} {
		for action := range strings.FieldsSeq(actions) {
			statements = append(statements,
				fmt.Sprintf(`{"Effect":"Allow","Action":"s3:%s","Resource":"arn:aws:s3:::%s"}`, action, resource))
		}
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}
