package s3_test

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// A mistake is a wrong URL or environment, and the error that it must cause.
type mistake struct {
	url   string
	env   []string
	kind  error
	words string
}

// mistakes returns the wrong settings that a server with TLS and the bucket studio can detect.
func mistakes(t *testing.T, s *miniotest.Server) map[string]mistake {
	good, root := s.URL("studio/games"), miniotest.Root
	temporary := s.Restricted(t, policy("studio", "ListBucket", "GetObject"))
	temporary.Token = madeUp.Token
	return map[string]mistake{
		"bucket":              {s.URL("absent/games"), nil, fs.ErrInvalid, `the bucket "absent" does not exist`},
		"region":              {good + "&region=eu-west-1", nil, fs.ErrInvalid, "set region= in the URL (or AWS_REGION) to us-east-1"},
		"region in variable":  {good, []string{"AWS_REGION=eu-west-1"}, fs.ErrInvalid, "is not in the region eu-west-1"},
		"no credentials":      {good, miniotest.Credentials{}.Env("AWS"), fs.ErrPermission, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"},
		"no secret":           {good, []string{"AWS_SECRET_ACCESS_KEY="}, fs.ErrPermission, "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"},
		"unknown ID":          {good, []string{"AWS_ACCESS_KEY_ID=" + madeUp.ID}, fs.ErrPermission, "correct AWS_ACCESS_KEY_ID"},
		"wrong secret":        {good, []string{"AWS_SECRET_ACCESS_KEY=" + madeUp.Secret}, fs.ErrPermission, "correct AWS_SECRET_ACCESS_KEY"},
		"wrong named secret":  {good + "&credentials=KEYS", miniotest.Credentials{ID: root.ID, Secret: madeUp.Secret}.Env("KEYS"), fs.ErrPermission, "correct KEYS_SECRET_ACCESS_KEY"},
		"wrong token":         {good, temporary.Env("AWS"), fs.ErrPermission, "correct AWS_SESSION_TOKEN"},
		"newline":             {good, []string{"AWS_ACCESS_KEY_ID=" + root.ID + "\n"}, fs.ErrPermission, "newline: remove the white space from AWS_ACCESS_KEY_ID"},
		"another bucket only": {good, s.Restricted(t, policy("other", "ListBucket", "GetObject")).Env("AWS"), fs.ErrPermission, "allow s3:"},
		"certificate":         {good, []string{"AWS_CA_BUNDLE="}, fs.ErrInvalid, "set AWS_CA_BUNDLE"},
		"without TLS":         {strings.Replace(good, "https", "http", 1), nil, fs.ErrInvalid, "with https://"},
	}
}

func TestMinIO_WrongSettings(t *testing.T) {
	s := miniotest.StartTLS(t)
	s.CreateBucket(t, "studio")
	for name, m := range mistakes(t, s) {
		t.Run(name, func(t *testing.T) {
			s.Setenv(t)
			miniotest.Setenv(t, m.env...)
			errs := callAll(t.Context(), at(t, m.url))
			if name == "without TLS" {
				errs = map[string]error{"Get": errs["Get"]} // the server may reset a request with a body
			}
			for method, err := range errs {
				require.Error(t, err, method)
				assertFailure(t, err, m.kind, m.words)
			}
		})
	}
	t.Run("bucket in the endpoint", func(t *testing.T) {
		s.Setenv(t)
		_, err := at(t, miniotest.URL(s.Endpoint+"/studio", "studio/games")).List(t.Context(), "")
		assertFailure(t, err, fs.ErrInvalid, "remove the bucket from endpoint=")
	})
}

func TestMinIO_NamesTheMissingPermission(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	for missing, methods := range map[string][]string{
		"ListBucket":          {"List"},
		"GetBucketVersioning": {"Versioned"},
		"GetObject":           {"Get", "Read"},
		"PutObject":           {"Put", "Swap"},
		"DeleteObject":        {"Delete"},
	} {
		without := func(actions string) string { return strings.Replace(actions, missing, "", 1) }
		limited := s.Restricted(t, policy("studio", without("ListBucket GetBucketVersioning"), without("GetObject PutObject DeleteObject")))
		miniotest.Setenv(t, limited.Env("KEYS")...)
		errs := callAll(t.Context(), at(t, s.URL("studio/games")+"&credentials=KEYS"))
		for _, method := range methods {
			assertFailure(t, errs[method], fs.ErrPermission, "allow s3:"+missing, "on arn:aws:s3:::studio")
		}
	}
}

func TestMinIO_Versioned(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	for _, enabled := range []bool{true, false} {
		s.SetVersioning(t, "studio", enabled)
		versioned, err := at(t, s.URL("studio")).Versioned(t.Context())
		require.NoError(t, err)
		assert.True(t, versioned, "enabled: %v", enabled)
	}
}

func TestMinIO_ObjectLock(t *testing.T) {
	ctx, s, name := t.Context(), miniotest.Start(t), aws.String("locked")
	s.Setenv(t)
	_, err := s.Client().CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: name, ObjectLockEnabledForBucket: aws.Bool(true)})
	require.NoError(t, err)
	_, err = s.Client().PutObjectLockConfiguration(ctx, &awss3.PutObjectLockConfigurationInput{
		Bucket: name,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{
			ObjectLockEnabled: types.ObjectLockEnabledEnabled,
			Rule:              &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Days: aws.Int32(1), Mode: "GOVERNANCE"}},
		},
	})
	require.NoError(t, err)
	below := func(string) target { return at(t, s.URL("locked")) }
	conformObjects(t, below)
	conformSwap(t, below)
}

func TestMinIO_StoppedIsAnOutage(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	t.Setenv("AWS_ENDPOINT_URL", s.Endpoint)
	to := at(t, "s3://studio/games")
	require.NoError(t, to.Put(t.Context(), "a", nil))
	s.Stop()
	assertAllFail(t, to, outage, "cannot reach 127.0.0.1")
	s.Restart(t)
	_, err := get(t.Context(), to, "a")
	require.NoError(t, err)
}

// MinIO closes the connection after a failed condition, without announcing it.
func TestMinIO_ARejectedSwapDoesNotBreakTheNextWrite(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	ctx, to := t.Context(), at(t, s.URL("studio"))
	require.NoError(t, to.Put(ctx, "lease", nil))
	for range 200 {
		_, err := to.Swap(ctx, "lease", "", []byte("data"))
		require.ErrorIs(t, err, backup.ErrChanged)
		require.NoError(t, to.Put(ctx, "a", []byte("data")))
	}
}
