package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"

	"github.com/liap-tui/savepoint/backup"
)

// New returns a backup target that stores its objects under prefix in an S3 bucket. New sends no
// request. The prefix may be empty. It is treated as a directory name, so the prefix "games" covers
// "games/x" but not "games2/x".
//
// The target uses a copy of client in which retries and logging are turned off. The copy protects
// uploads with a Content-MD5 header, because many S3-compatible object stores reject the SDK's
// default checksums.
func New(client *awss3.Client, bucket, prefix string) (backup.Target, error) {
	if client == nil {
		return nil, failf(fs.ErrInvalid, "the client is nil: pass a client of the AWS SDK to New")
	}
	return newBucket(client, bucket, prefix, defaultVariables)
}

// A bucket is a backup target that stores its objects under a prefix in an S3 bucket.
type bucket struct {
	client      *awss3.Client
	credentials aws.CredentialsProvider // nil for anonymous requests
	variables   string                  // the prefix of the credentials' environment variables
	name        string
	prefix      string      // empty, or ends with a slash
	proven      atomic.Bool // the endpoint has responded like S3 at least once
	quoted      atomic.Bool // If-Match has worked with an ETag in quotes
	unquoted    atomic.Bool // If-Match has worked with an ETag without quotes
}

var bucketName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]*$`)

func newBucket(client *awss3.Client, name, prefix, variables string) (backup.Target, error) {
	if !bucketName.MatchString(name) {
		return nil, failf(fs.ErrInvalid, "the bucket name is not valid: "+
			"use letters, digits, dots and hyphens, as in s3://bucket/prefix")
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		// Stores and proxies normalize other paths in different ways.
		if prefix == "." || !fs.ValidPath(prefix) || strings.ContainsFunc(prefix, unicode.IsControl) {
			return nil, failf(fs.ErrInvalid, `the prefix is not valid: `+
				`it must be UTF-8, and must not contain control characters, "//", or a directory named "." or ".."`)
		}
		prefix += "/"
	}
	options := client.Options()
	options.Retryer, options.RetryMaxAttempts = aws.NopRetryer{}, 0
	options.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	options.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	// A backup expires by the host's clock, so a wrong clock is reported and not compensated for.
	options.DisableClockSkewCorrection = true
	if options.ClientLogMode.IsSigning() {
		options.AuthSchemes = nil // they refer to the logger; New creates them again
	}
	options.Logger, options.ClientLogMode = logging.Nop{}, 0
	options.APIOptions = append(slices.Clip(options.APIOptions), adaptBeforeSigning)
	return &bucket{
		client:      awss3.New(options),
		credentials: options.Credentials,
		variables:   variables,
		name:        name,
		prefix:      prefix,
	}, nil
}

// String returns the s3:// URL of the bucket and prefix. Having String and GoString methods keeps
// package fmt from printing the credentials in b.
func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

// GoString is the same as String.
func (b *bucket) GoString() string { return b.String() }

func (b *bucket) key(name string) *string { return aws.String(b.prefix + name) }

// Put implements [backup.Target].
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	_, err := call(ctx, b.begin(opPut), b.client.PutObject, b.putInput(name, data))
	return err
}

func (b *bucket) putInput(name string, data []byte) *awss3.PutObjectInput {
	// Every object store verifies Content-MD5, and a bucket with object lock requires a checksum.
	sum := md5.Sum(data)
	return &awss3.PutObjectInput{
		Bucket:     &b.name,
		Key:        b.key(name),
		Body:       bytes.NewReader(data),
		ContentMD5: aws.String(base64.StdEncoding.EncodeToString(sum[:])),
	}
}

// Get implements [backup.Target].
func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := b.get(ctx, name)
	if err != nil {
		return nil, err
	}
	return object.Body, nil
}

func (b *bucket) get(ctx context.Context, name string) (*awss3.GetObjectOutput, error) {
	input := &awss3.GetObjectInput{Bucket: &b.name, Key: b.key(name)}
	return call(ctx, b.begin(opGet), b.client.GetObject, input)
}

// Delete implements [backup.Target].
func (b *bucket) Delete(ctx context.Context, name string) error {
	input := &awss3.DeleteObjectInput{Bucket: &b.name, Key: b.key(name)}
	_, err := call(ctx, b.begin(opDelete), b.client.DeleteObject, input)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Versioned reports whether the bucket keeps deleted objects. A bucket whose versioning is
// suspended still keeps the versions from before.
//
// Google also keeps deleted objects under a soft delete policy, which is on by default and which
// its S3 API does not report. So for a bucket there without versioning, the answer is unknown, and
// the error matches [errors.ErrUnsupported].
func (b *bucket) Versioned(ctx context.Context) (bool, error) {
	input := &awss3.GetBucketVersioningInput{Bucket: &b.name}
	ex := b.begin(opVersioning)
	versioning, err := call(ctx, ex, b.client.GetBucketVersioning, input)
	if err != nil {
		return false, err
	}
	// Amazon omits the status if versioning was never enabled. Some object stores report
	// "Disabled".
	versioned := versioning.Status != "" && versioning.Status != "Disabled"
	if !versioned && ex.google {
		return false, failf(errors.ErrUnsupported, "Google does not report whether the bucket %q uses soft delete, which by default keeps "+
			"deleted objects for seven days: turn it off with `gcloud storage buckets update gs://%[1]s --clear-soft-delete`", b.name)
	}
	return versioned, nil
}
