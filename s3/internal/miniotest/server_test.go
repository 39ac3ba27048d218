package miniotest_test

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func TestServer_KeepsItsDataAcrossARestart(t *testing.T) {
	s := miniotest.StartTLS(t)
	s.CreateBucket(t, "studio")
	head := func() error {
		_, err := s.Client().HeadBucket(t.Context(), &s3.HeadBucketInput{Bucket: aws.String("studio")})
		return err
	}
	s.Stop()
	require.Error(t, head())
	s.Restart(t)
	require.NoError(t, head())
}

func TestServer_EnvironHidesTheUsersSettings(t *testing.T) {
	t.Setenv("AWS_PROFILE", "production")
	env := new(miniotest.Server).Environ()
	assert.NotContains(t, env, "AWS_PROFILE=production")
	assert.Contains(t, env, "AWS_EC2_METADATA_DISABLED=true")
}
