//go:build unix

package drill

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// Every drill searches the output of its processes for their credentials. This one adds the errors
// that are most likely to quote them.
func TestWrongCredentials(t *testing.T) {
	t.Parallel()
	s := newSite(t, miniotest.Start(t))
	readOnly := s.minio.Restricted(t, `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Action": ["s3:Get*", "s3:ListBucket"], "Resource": ["arn:aws:s3:::*"]}]}`)
	root := miniotest.Root
	for name, c := range map[string]miniotest.Credentials{
		"unknown key":   {ID: "MADEUPUNKNOWNKEYID", Secret: root.Secret},
		"wrong secret":  {ID: root.ID, Secret: "made-up/wrong+secret"},
		"invalid token": {ID: root.ID, Secret: root.Secret, Token: "made-up/session+token"},
		"read-only":     readOnly,
	} {
		wrong := &site{t, s.minio, append(s.env[:len(s.env):len(s.env)], c.Env("AWS")...)}
		srv := wrong.launch(name, s.newDisk())
		require.Error(t, srv.opened(), name)
		srv.assertNoFile()
		out, code := wrong.savepoint("restore", srv.path)
		assert.NotZero(t, code, out)
		srv.assertNoFile()
	}
	assert.Empty(t, s.objects(backupBucket, ""))
}
