package s3_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// The SDK adds its trailing checksums only over TLS.
func TestRequest_UploadsHaveOnlyContentMD5(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		assert.Equal(t, "abc", string(body))
		assert.Equal(t, "kAFQmDzST7DWlj99KOF/cg==", r.Header.Get("Content-Md5"))
		assert.Equal(t, "HTTP/1.1", r.Proto)
		assert.NotRegexp(t, `(?i)checksum|trailer|aws-chunked`, fmt.Sprint(r.Header))
		stored(w, r)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	miniotest.Isolate(t)
	miniotest.Setenv(t, madeUp.Env("AWS")...)
	t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "when_supported")
	t.Setenv("AWS_CA_BUNDLE", writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	require.NoError(t, at(t, miniotest.URL(server.URL, "studio")).Put(t.Context(), "a", []byte("abc")))
}

func TestRequest_ParallelCallsKeepTheirConnections(t *testing.T) {
	const parallel = 32
	var (
		arrived     sync.WaitGroup
		connections sync.Map
	)
	to := stub(t, func(w http.ResponseWriter, r *http.Request) {
		connections.Store(r.RemoteAddr, true)
		arrived.Done()
		arrived.Wait()
		respond(200, "data", "ETag", "1")(w, r)
	})
	for range 3 {
		arrived.Add(parallel)
		var calls sync.WaitGroup
		for range parallel {
			calls.Go(func() {
				_, err := get(t.Context(), to, "a")
				assert.NoError(t, err)
			})
		}
		calls.Wait()
	}
	count := 0
	for range connections.Range {
		count++
	}
	assert.Equal(t, parallel, count)
}

func TestNew_NeitherRetriesNorLogs(t *testing.T) {
	var paths strings.Builder
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		paths.WriteString(r.URL.Path)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	client := awss3.New(awss3.Options{
		BaseEndpoint:     &endpoint,
		Region:           "auto",
		Credentials:      madeUp,
		RetryMaxAttempts: 5,
		ClientLogMode:    aws.LogSigning | aws.LogRequest | aws.LogRetries,
		Logger:           logging.LoggerFunc(func(_ logging.Classification, format string, _ ...any) { t.Error("logged:", format) }),
	})
	to, err := s3.New(client, "studio", "/games/")
	require.NoError(t, err)
	assertFailure(t, to.Put(t.Context(), "a", nil), outage, "503")
	assert.Equal(t, "/studio/games/a", paths.String())
	assert.Equal(t, 5, client.Options().Retryer.MaxAttempts(), "the caller's client is unchanged")
	assertNoCredentials(t, to)
}

func TestNew_IncompleteClients(t *testing.T) {
	_, err := s3.New(nil, "studio", "")
	assertFailure(t, err, fs.ErrInvalid, "the client is nil")

	endpoint := serve(t, stored)
	anonymous, err := s3.New(awss3.New(awss3.Options{BaseEndpoint: &endpoint, Region: "auto"}), "studio", "")
	require.NoError(t, err)
	assert.NoError(t, anonymous.Put(t.Context(), "a", nil))

	noRegion, err := s3.New(awss3.New(awss3.Options{BaseEndpoint: &endpoint}), "studio", "")
	require.NoError(t, err)
	assertFailure(t, noRegion.Put(t.Context(), "a", nil), fs.ErrInvalid, "egion")
}
