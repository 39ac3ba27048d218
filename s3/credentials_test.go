package s3_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func writeFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// webIdentity returns the environment of a pod whose role comes from the STS server at endpoint.
func webIdentity(t *testing.T, endpoint string) []string {
	return append(miniotest.Credentials{}.Env("AWS"),
		"AWS_ENDPOINT_URL_STS="+endpoint,
		"AWS_ROLE_ARN=arn:aws:iam::000000000000:role/games",
		"AWS_WEB_IDENTITY_TOKEN_FILE="+writeFile(t, madeUp.Token),
		"AWS_MAX_ATTEMPTS=1")
}

// withRole returns a target whose credentials come from the handler sts.
func withRole(t *testing.T, store, sts http.HandlerFunc) target {
	endpoint := serve(t, store)
	miniotest.Setenv(t, webIdentity(t, serve(t, sts))...)
	return at(t, miniotest.URL(endpoint, "studio/games"))
}

func issue(id string) http.HandlerFunc { return issueUntil(id, "2999") }

func issueUntil(id, year string) http.HandlerFunc {
	return respond(200, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
		<AccessKeyId>`+id+`</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>token</SessionToken>
		<Expiration>`+year+`-01-01T00:00:00Z</Expiration>
		</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
}

var stored = respond(200, "", "ETag", `"1"`)

func TestCredentials_NamedVariables(t *testing.T) {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		assert.Contains(t, r.Header.Get("Authorization"), "Credential=OTHER/")
		assert.Empty(t, r.Header.Get("X-Amz-Security-Token"), "AWS_SESSION_TOKEN belongs to another key")
		stored(w, r)
	})
	miniotest.Setenv(t, miniotest.Credentials{ID: "OTHER", Secret: "other"}.Env("KEYS")...)
	require.NoError(t, at(t, miniotest.URL(endpoint, "keys")+"&credentials=KEYS").Put(t.Context(), "a", nil))
}

func TestCredentials_AnExpiredRoleIsRenewed(t *testing.T) {
	var issued atomic.Int32
	to := withRole(t, func(w http.ResponseWriter, r *http.Request) {
		if issued.Load() == 1 {
			respond(400, s3Error("ExpiredToken", ""))(w, r)
			return
		}
		assert.Contains(t, r.Header.Get("Authorization"), "Credential=ROLE2/")
		stored(w, r)
	}, func(w http.ResponseWriter, r *http.Request) { issue(fmt.Sprint("ROLE", issued.Add(1)))(w, r) })
	assertFailure(t, to.Put(t.Context(), "a", nil), outage, "will be renewed")
	for range 3 {
		require.NoError(t, to.Put(t.Context(), "a", nil))
	}
	assert.EqualValues(t, 2, issued.Load())
}

// If the SDK cannot renew a role's credentials, it goes on using the expired ones. A store that has
// forgotten them does not say that they have expired, and Ceph only denies access.
func TestCredentials_ARoleExpiresDuringAnOutage(t *testing.T) {
	for _, code := range []string{"ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "InvalidTokenId", "AccessDenied", "SignatureDoesNotMatch", ""} {
		t.Run(code, func(t *testing.T) {
			var down atomic.Bool
			to := withRole(t, func(w http.ResponseWriter, r *http.Request) {
				if down.Load() {
					respond(403, s3Error(code, ""))(w, r)
					return
				}
				stored(w, r)
			}, func(w http.ResponseWriter, r *http.Request) {
				if down.Load() {
					respond(503, "down")(w, r)
					return
				}
				issueUntil("ROLE", "2000")(w, r)
			})
			require.NoError(t, to.Put(t.Context(), "a", nil))
			down.Store(true)
			assertFailure(t, to.Put(t.Context(), "a", nil), outage, "will be renewed")
			assertAllFail(t, to, outage)
			down.Store(false)
			require.NoError(t, to.Put(t.Context(), "a", nil))
		})
	}
}

// Expiry explains neither a rejection of valid credentials, nor a wrong clock.
func TestCredentials_ARoleIsRejectedForOtherReasons(t *testing.T) {
	assertAllFail(t, withRole(t, respond(403, s3Error("AccessDenied", "")), issue("ROLE")), fs.ErrPermission, "access policy")
	skewed := respond(403, s3Error("RequestTimeTooSkewed", ""), "Date", "Fri, 31 Dec 1999 23:00:00 GMT")
	assertAllFail(t, withRole(t, skewed, issueUntil("ROLE", "2000")), fs.ErrInvalid, "clock")
}

func TestCredentials_RoleUnavailable(t *testing.T) {
	refuse := func(status int, code string) http.HandlerFunc {
		return respond(status, "<ErrorResponse><Error><Code>"+code+"</Code><Message>"+madeUp.Token+"</Message></Error></ErrorResponse>")
	}
	for name, c := range map[string]struct {
		sts  http.HandlerFunc
		kind error
	}{
		"disconnects":      {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, outage},
		"unavailable":      {respond(503, "<html>down"), outage},
		"throttled":        {refuse(400, "Throttling"), outage},
		"provider is down": {refuse(400, "IDPCommunicationError"), outage},
		"denied":           {refuse(403, "AccessDenied"), fs.ErrPermission},
		"wrong token":      {refuse(400, "InvalidIdentityToken"), fs.ErrPermission},
	} {
		t.Run(name, func(t *testing.T) {
			assertAllFail(t, withRole(t, stored, c.sts), c.kind, "no credentials for s3://studio/games", "set AWS_ACCESS_KEY_ID")
		})
	}
}

func TestCredentials_Unusable(t *testing.T) {
	closed := httptest.NewServer(nil)
	closed.Close()
	profile := writeFile(t, "[default]\ncredential_process = echo "+madeUp.Secret)
	for name, c := range map[string]mistake{
		"network is down":    {kind: outage, words: "unless this is an outage"},
		"missing token file": {env: []string{"AWS_WEB_IDENTITY_TOKEN_FILE=" + profile + ".absent"}, kind: fs.ErrPermission, words: "AWS_WEB_IDENTITY_TOKEN_FILE"},
		"process":            {env: []string{"AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONFIG_FILE=" + profile}, kind: outage, words: "credential_process"},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "process" && runtime.GOOS == "windows" {
				t.Skip("the profile's command is for Unix")
			}
			endpoint := forbidRequests(t)
			miniotest.Setenv(t, append(webIdentity(t, closed.URL), c.env...)...)
			assertAllFail(t, at(t, miniotest.URL(endpoint, "studio")), c.kind, c.words)
		})
	}
}

// Tests never enable the instance metadata service, so a provider returns its errors.
func TestCredentials_ProviderErrors(t *testing.T) {
	metadata := func(err error) error { return &smithy.OperationError{ServiceID: imds.ServiceID, Err: err} }
	status := func(code int) error {
		return &smithyhttp.ResponseError{Response: &smithyhttp.Response{Response: &http.Response{StatusCode: code}}}
	}
	endpoint := forbidRequests(t)
	for cause, kind := range map[error]error{
		metadata(status(404)):                        fs.ErrPermission,
		metadata(status(429)):                        outage,
		metadata(status(500)):                        outage,
		metadata(context.DeadlineExceeded):           outage,
		metadata(&url.Error{Err: net.ErrClosed}):     outage,
		fmt.Errorf("open vault: %w", fs.ErrNotExist): outage,
	} {
		provider := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return aws.Credentials{}, cause })
		to, err := s3.New(awss3.New(awss3.Options{BaseEndpoint: &endpoint, Region: "auto", Credentials: provider}), "studio", "")
		require.NoError(t, err)
		assertAllFail(t, target{to.(optional)}, kind, "set AWS_ACCESS_KEY_ID")
	}
}

func TestCredentials_AFetchThatHangsEnds(t *testing.T) {
	s3.LimitCredentialFetch(t, 10*time.Millisecond)
	to := withRole(t, stored, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	assertFailure(t, to.Put(t.Context(), "a", nil), outage, "no credentials")
}
