package miniotest

import (
	"context"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/stretchr/testify/require"
)

// Credentials are static credentials. Only temporary ones have a Token.
type Credentials struct{ ID, Secret, Token string }

// Root holds the made-up administrator credentials that every test server uses.
var Root = Credentials{ID: "MADEUPROOTKEYID", Secret: "made-up/root+secret"}

// Retrieve implements [aws.CredentialsProvider].
func (c Credentials) Retrieve(context.Context) (aws.Credentials, error) {
	return aws.Credentials{AccessKeyID: c.ID, SecretAccessKey: c.Secret, SessionToken: c.Token}, nil
}

// Env returns the environment variables for c, whose names begin with prefix, such as "AWS".
func (c Credentials) Env(prefix string) []string {
	return []string{
		prefix + "_ACCESS_KEY_ID=" + c.ID,
		prefix + "_SECRET_ACCESS_KEY=" + c.Secret,
		prefix + "_SESSION_TOKEN=" + c.Token,
	}
}

// Restricted returns temporary credentials that are limited to an IAM policy, given as JSON.
func (s *Server) Restricted(t testing.TB, policy string) Credentials {
	t.Helper()
	role, err := s.assumeRole(t.Context(), &policy)
	require.NoError(t, err)
	c := role.Credentials
	return Credentials{*c.AccessKeyId, *c.SecretAccessKey, *c.SessionToken}
}

func (s *Server) assumeRole(ctx context.Context, policy *string) (*sts.AssumeRoleOutput, error) {
	client := sts.New(sts.Options{
		BaseEndpoint: &s.Endpoint,
		Region:       Region,
		Credentials:  Root,
		HTTPClient:   s.client,
		Retryer:      aws.NopRetryer{},
	})
	return client.AssumeRole(ctx, &sts.AssumeRoleInput{
		RoleArn:         aws.String("arn:aws:iam::000000000000:role/ignored"),
		RoleSessionName: aws.String("ignored"),
		Policy:          policy,
	})
}
