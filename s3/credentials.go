package s3

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
)

// defaultVariables is the prefix of the environment variables that the SDK reads.
const defaultVariables = "AWS"

// fixedCredentials is a provider of credentials that were already retrieved.
type fixedCredentials struct{ aws.Credentials }

func (c *fixedCredentials) Retrieve(context.Context) (aws.Credentials, error) {
	return c.Credentials, nil
}

// keyVariables returns the names of the environment variables for the access key ID and the secret
// key, as a phrase for error messages. Both names begin with prefix.
func keyVariables(prefix string) string {
	return fmt.Sprintf("%s_ACCESS_KEY_ID and %[1]s_SECRET_ACCESS_KEY", prefix)
}

// credentialsFromVariables reads credentials from the environment variables that begin with prefix,
// such as KEYS_ACCESS_KEY_ID. If they are not set, it returns an error and never falls back to
// other credentials.
func credentialsFromVariables(prefix string) (aws.CredentialsProvider, error) {
	c := aws.Credentials{
		AccessKeyID:     os.Getenv(prefix + "_ACCESS_KEY_ID"),
		SecretAccessKey: os.Getenv(prefix + "_SECRET_ACCESS_KEY"),
		SessionToken:    os.Getenv(prefix + "_SESSION_TOKEN"),
		Source:          config.CredentialsSourceName,
	}
	switch {
	case c.HasKeys():
		return &fixedCredentials{c}, nil
	case !variableName.MatchString(prefix) || (len(prefix) >= 15 && !strings.Contains(prefix, "_")):
		// The value may be a credential itself, so it is not quoted.
		return nil, failf(fs.ErrInvalid, "credentials= in the URL must be the prefix of environment "+
			"variables, not a credential: for example, use credentials=KEYS and set %s", keyVariables("KEYS"))
	}
	return nil, failf(fs.ErrPermission,
		"the environment variables that credentials= in the URL refers to are missing: set %s", keyVariables(prefix))
}

// credentialFetchTime is the timeout for a request to a service that issues credentials. Tests
// shorten it.
var credentialFetchTime = 30 * time.Second

// limitCredentialFetch adds SDK middleware that times out a request for credentials after
// credentialFetchTime. The SDK shares one such request among all callers and ignores their
// deadlines, so a request that hangs would otherwise block every later one.
func limitCredentialFetch(stack *middleware.Stack) error {
	limit := func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (
		middleware.InitializeOutput, middleware.Metadata, error,
	) {
		ctx, cancel := context.WithTimeout(ctx, credentialFetchTime)
		defer cancel()
		return next.HandleInitialize(ctx, in)
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("LimitFetch", limit), middleware.Before)
}

// retrieveCredentials gets the credentials for the request from the bucket's provider, and stores
// them in ex.credentials. It does nothing if the client is anonymous.
func (ex *exchange) retrieveCredentials(ctx context.Context) error {
	if ex.bucket.credentials == nil {
		return nil
	}
	c, err := ex.bucket.credentials.Retrieve(ctx)
	if err != nil {
		return ex.credentialsUnavailable(err)
	}
	ex.credentials = c
	for suffix, value := range map[string]string{
		"ACCESS_KEY_ID": c.AccessKeyID, "SECRET_ACCESS_KEY": c.SecretAccessKey, "SESSION_TOKEN": c.SessionToken,
	} {
		if value != strings.TrimSpace(value) {
			return failf(fs.ErrPermission, "a credential for %s begins or ends with a space or "+
				"newline: remove the white space from %s", ex.bucket, ex.credentialSetting(suffix))
		}
	}
	return nil
}

// credentialSetting tells the user where the request's credentials came from, for an error message.
// If they came from the environment, it returns the name of the variable that ends with suffix.
func (ex *exchange) credentialSetting(suffix string) string {
	if ex.credentials.Source != config.CredentialsSourceName {
		return "the credentials of the profile, role or client"
	}
	return ex.bucket.variables + "_" + suffix
}

// credentialsUnavailable converts an error from the credentials provider to an error of this
// package. The result matches fs.ErrPermission only if there is evidence of a wrong setting. A
// service that does not respond counts as a temporary outage. That includes the instance metadata
// service, because a host without that service looks the same as a host whose network is down.
func (ex *exchange) credentialsUnavailable(err error) error {
	var (
		kind      error
		reason    = err.Error()
		status    int
		operation *smithy.OperationError
		response  interface{ HTTPStatusCode() int }
		coded     smithy.APIError
		network   *url.Error
		expired   *ssocreds.TokenExpiredError // also wraps any failure to refresh the token
	)
	metadata := errors.As(err, &operation) && operation.ServiceID == imds.ServiceID
	sso := errors.As(err, &expired) || errors.As(err, new(*ssocreds.InvalidTokenError))
	if errors.As(err, &response) {
		status = response.HTTPStatusCode()
	}
	switch {
	case errors.As(err, new(*processcreds.ProviderError)):
		reason = "the profile's credential_process failed" // err can contain its output
	case errors.As(err, &network):
		reason = network.Err.Error()
	case errors.Is(err, context.DeadlineExceeded):
		reason = "the service that issues them does not respond"
	case metadata && (strings.Contains(reason, "access disabled") || (status/100 == 4 && !busy(status))):
		kind, reason = fs.ErrPermission, "none are configured, and the host has no role"
	case status >= http.StatusBadRequest:
		reason = fmt.Sprint("the service that issues them responded ", status)
		code := ""
		if errors.As(err, &coded) {
			code = coded.ErrorCode()
			reason += " " + code // the message can contain the token
		}
		_, throttled := retry.DefaultThrottleErrorCodes[code]
		if !busy(status) && !throttled && code != "IDPCommunicationError" {
			kind = fs.ErrPermission
		}
	case strings.Contains(reason, "unable to read file at"): // the SDK does not wrap this error
		kind, reason = fs.ErrPermission, "the file in AWS_WEB_IDENTITY_TOKEN_FILE cannot be read"
	case sso && (expired == nil || expired.Err == nil):
		kind, reason = fs.ErrPermission, "the SSO session has expired"
	}
	advice := "set " + keyVariables(ex.bucket.variables) + ", or configure a profile or role"
	if sso {
		advice = `run "aws sso login"`
	}
	if kind == nil {
		advice = "unless this is an outage, " + advice
	}
	return failf(kind, "no credentials for %s (%s): %s", ex.bucket, redact(reason), advice)
}
