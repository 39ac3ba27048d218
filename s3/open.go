package s3

import (
	"cmp"
	"context"
	"io/fs"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	"github.com/liap-tui/savepoint/backup"
)

func init() { backup.Register("s3", open) }

// open returns the target for an s3:// URL. It sends no request.
func open(address string) (backup.Target, error) {
	l, err := parseURL(address)
	if err != nil {
		return nil, err
	}
	cfg, err := loadConfig(l)
	if err != nil {
		return nil, err
	}
	client := awss3.NewFromConfig(cfg, func(o *awss3.Options) {
		if l.endpoint != "" {
			o.BaseEndpoint = &l.endpoint
		}
		o.UsePathStyle = l.style == "path" || (l.style == "" && o.BaseEndpoint != nil)
		o.HTTPClient = newHTTPClient(cfg)
		o.APIOptions = nil // limitCredentialFetch is not meant for transfers
	})
	if endpoint := client.Options().BaseEndpoint; endpoint != nil {
		if err := checkEndpoint(*endpoint); err != nil {
			return nil, err
		}
	}
	return newBucket(client, l.bucket, l.prefix, cmp.Or(l.credentials, defaultVariables))
}

// loadConfig returns the SDK's configuration for a parsed s3:// URL. Settings that are not in the
// URL come from the environment and the shared AWS configuration files.
func loadConfig(l location) (aws.Config, error) {
	options := []func(*config.LoadOptions) error{
		config.WithRegion(l.region),
		config.WithDefaultRegion("us-east-1"),
		config.WithLogger(logging.Nop{}),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // "auto" would query instance metadata
		config.WithAPIOptions([]func(*middleware.Stack) error{limitCredentialFetch}),
	}
	if l.credentials != "" {
		credentials, err := credentialsFromVariables(l.credentials)
		if err != nil {
			return aws.Config{}, err
		}
		options = append(options, config.WithCredentialsProvider(credentials))
	}
	cfg, err := config.LoadDefaultConfig(context.Background(), options...)
	if err != nil {
		return cfg, failf(fs.ErrInvalid, "the AWS configuration cannot be loaded (%s): "+
			"correct that setting, such as AWS_PROFILE or AWS_CA_BUNDLE",
			redact(err.Error(), os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")))
	}
	if !regionName.MatchString(cfg.Region) {
		return cfg, failf(fs.ErrInvalid,
			"the region is not valid: set %s to a name such as eu-west-1", regionSetting)
	}
	return cfg, nil
}

// newHTTPClient returns the client for requests to the object store. It trusts the same
// certificates as cfg, and follows no redirects.
func newHTTPClient(cfg aws.Config) *http.Client {
	base, ok := cfg.HTTPClient.(*awshttp.BuildableClient)
	if !ok {
		base = awshttp.NewBuildableClient()
	}
	transport := base.GetTransport()
	transport.MaxIdleConnsPerHost = 64           // package backup makes up to 32 calls in parallel
	transport.IdleConnTimeout = 15 * time.Second // Amazon closes idle connections soon after that
	// With HTTP/2, the retry of a request that hangs would use the same dead connection.
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true)
	transport.TLSClientConfig.NextProtos = nil
	return &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
