package s3_test

import (
	"io/fs"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// malformed returns the wrong settings that are detected without a request. They all name endpoint,
// so that a setting that is accepted by mistake reaches only that server.
func malformed(t *testing.T, endpoint string) map[string]mistake {
	const noCredentials = "must not contain credentials"
	good, absent := miniotest.URL(endpoint, "studio/games"), filepath.Join(t.TempDir(), "absent")
	located := func(location string) string { return miniotest.URL(endpoint, location) }
	return map[string]mistake{
		"user and password":    {located(madeUp.ID + ":password@studio"), nil, fs.ErrInvalid, "credentials"},
		"password with slash":  {located(madeUp.ID + ":" + madeUp.Secret + "@studio"), nil, fs.ErrInvalid, "credentials"},
		"password like a port": {located(madeUp.ID + ":12/" + madeUp.Secret + "@studio"), nil, fs.ErrInvalid, "must begin with the bucket"},
		"secret parameter":     {good + "&secret_access_key=" + madeUp.Secret, nil, fs.ErrInvalid, noCredentials},
		"signed URL":           {good + "&X-Amz-Credential=" + madeUp.ID, nil, fs.ErrInvalid, noCredentials},
		"secret as variable":   {good + "&credentials=" + madeUp.ID + ":" + madeUp.Secret, nil, fs.ErrInvalid, "use credentials=KEYS"},
		"ID as variable":       {good + "&credentials=" + miniotest.Root.ID, nil, fs.ErrInvalid, "use credentials=KEYS"},
		"ID as parameter":      {good + "&" + madeUp.ID, nil, fs.ErrInvalid, "unknown parameter"},
		"secret in endpoint":   {"s3://studio?endpoint=http://" + madeUp.ID + ":x@" + endpoint[len("http://"):], nil, fs.ErrInvalid, noCredentials},
		"secret as region":     {good + "&region=" + madeUp.Secret, nil, fs.ErrInvalid, "set region="},
		"missing variables":    {good + "&credentials=KEYS", nil, fs.ErrPermission, "set KEYS_ACCESS_KEY_ID and KEYS_SECRET_ACCESS_KEY"},
		"unknown parameter":    {good + "&regoin=auto", nil, fs.ErrInvalid, `"regoin": use endpoint, region, style or credentials`},
		"empty parameter":      {good + "&region=", nil, fs.ErrInvalid, "region= in the URL is empty"},
		"repeated parameter":   {good + "&style=path&style=path", nil, fs.ErrInvalid, "repeated"},
		"semicolon":            {good + "&style=path;region=auto", nil, fs.ErrInvalid, "name=value&name=value"},
		"style":                {good + "&style=virtual", nil, fs.ErrInvalid, "path or host"},
		"fragment":             {good + "#games", nil, fs.ErrInvalid, "# as %23"},
		"no bucket":            {located("/games"), nil, fs.ErrInvalid, "s3://bucket/prefix"},
		"bucket name":          {located("stu+dio"), nil, fs.ErrInvalid, "bucket name is not valid"},
		"server as bucket":     {located("127.0.0.1:9000/studio"), nil, fs.ErrInvalid, "?endpoint="},
		"parent in prefix":     {located("studio/a/../b"), nil, fs.ErrInvalid, "prefix is not valid"},
		"dot as prefix":        {located("studio/."), nil, fs.ErrInvalid, "prefix is not valid"},
		"two slashes":          {located("studio/a//b"), nil, fs.ErrInvalid, "prefix is not valid"},
		"newline in prefix":    {located("studio/a%0A"), nil, fs.ErrInvalid, "prefix is not valid"},
		"no scheme":            {"s3://studio", []string{"AWS_ENDPOINT_URL=" + endpoint[len("http://"):]}, fs.ErrInvalid, "https://store.example"},
		"missing bundle":       {good, []string{"AWS_CA_BUNDLE=" + absent}, fs.ErrInvalid, "AWS_CA_BUNDLE"},
		"missing profile":      {good, []string{"AWS_PROFILE=absent"}, fs.ErrInvalid, "AWS_PROFILE"},
	}
}

// forbidRequests returns the endpoint of a server that fails the test if it gets a request.
func forbidRequests(t *testing.T) string {
	return serve(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("request %s %s", r.Method, r.URL) })
}

func TestURL_Malformed(t *testing.T) {
	for name, m := range malformed(t, forbidRequests(t)) {
		t.Run(name, func(t *testing.T) {
			miniotest.Setenv(t, m.env...)
			_, err := backup.At(m.url)
			assertFailure(t, err, m.kind, m.words)
		})
	}
}

// This test sends no request, so it can check the defaults for Amazon.
func TestURL_Settings(t *testing.T) {
	one, two := forbidRequests(t), forbidRequests(t)
	for name, c := range map[string]struct {
		query, endpoint, region string
		path                    bool
		env                     []string
	}{
		"Amazon":            {"", "", "us-east-1", false, nil},
		"Amazon with paths": {"style=path", "", "us-east-1", true, nil},
		"variables":         {"", one, "eu-west-1", true, []string{"AWS_ENDPOINT_URL=" + one, "AWS_REGION=eu-west-1"}},
		"variable for S3":   {"", two, "us-east-1", true, []string{"AWS_ENDPOINT_URL=" + one, "AWS_ENDPOINT_URL_S3=" + two}},
		"the URL wins":      {"region=auto&endpoint=" + two, two, "auto", true, []string{"AWS_ENDPOINT_URL_S3=" + one, "AWS_REGION=eu-west-1"}},
		"host style":        {"style=host&endpoint=" + one, one, "us-east-1", false, nil},
		"role":              {"endpoint=" + one, one, "us-east-1", true, webIdentity(t, two)},
	} {
		t.Run(name, func(t *testing.T) {
			miniotest.Setenv(t, c.env...)
			to := at(t, "s3://studio/games?"+c.query)
			o := s3.ClientOptions(to.optional)
			assert.Equal(t, c.endpoint, aws.ToString(o.BaseEndpoint))
			assert.Equal(t, c.region, o.Region)
			assert.Equal(t, c.path, o.UsePathStyle)
			assertNoCredentials(t, to)
		})
	}
}
