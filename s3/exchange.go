package s3

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

// An operation describes one type of S3 request, such as reading or deleting an object.
type operation struct {
	verb     string // what it does, for messages
	action   string // the permission that it requires
	document string // for an operation on the bucket, the root element of its response
}

var (
	opGet        = operation{verb: "read", action: "s3:GetObject"}
	opPut        = operation{verb: "write to", action: "s3:PutObject"}
	opSwap       = operation{verb: "write to", action: "s3:PutObject and s3:GetObject"}
	opDelete     = operation{verb: "delete from", action: "s3:DeleteObject"}
	opList       = operation{"list", "s3:ListBucket", "ListBucketResult"}
	opVersioning = operation{"check the versioning of", "s3:GetBucketVersioning", "VersioningConfiguration"}
)

// maxDocument is the maximum size in bytes of a response body, other than the contents of an
// object. For comparison, one page of a bucket listing has about 300 KB.
const maxDocument = 16 << 20

// An exchange is one request and its response. It acts as the SDK's HTTP client, and passes a
// response on to the SDK only if it is a successful S3 response. The SDK alone would mistake an
// empty body or a web page for an empty listing or a successful write.
type exchange struct {
	bucket      *bucket
	op          operation
	credentials aws.Credentials
	region      string
	transport   awss3.HTTPClient
	request     *http.Request // nil until it is sent
	google      bool          // the response came from Google Cloud Storage
}

func (b *bucket) begin(op operation) *exchange { return &exchange{bucket: b, op: op} }

// call calls a method of the SDK's client, with ex as its HTTP client. It converts any error to an
// error of this package.
func call[In, Out any](ctx context.Context, ex *exchange,
	method func(context.Context, *In, ...func(*awss3.Options)) (*Out, error), input *In,
) (output *Out, err error) {
	if err = ex.retrieveCredentials(ctx); err == nil {
		output, err = method(ctx, input, ex.attach)
	}
	if err != nil {
		return nil, ex.translate(ctx, err)
	}
	return output, nil
}

func (ex *exchange) attach(o *awss3.Options) {
	ex.region, ex.transport, o.HTTPClient = o.Region, o.HTTPClient, ex
	if o.Credentials != nil {
		o.Credentials = &fixedCredentials{ex.credentials}
	}
}

// translate converts any error that occurred during the exchange to a *failure, this package's
// error type.
func (ex *exchange) translate(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return failf(errors.Join(ctx.Err(), context.Cause(ctx)),
			"cannot %s %s: %v", ex.op.verb, ex.bucket, context.Cause(ctx))
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	if ex.request == nil {
		return failf(fs.ErrInvalid, "cannot build a request for %s (%s): correct the URL or the "+
			"AWS setting that is named in parentheses", ex.bucket, ex.redact(err.Error()))
	}
	return failf(nil, "the response from %s is incomplete or malformed: %s", ex.host(), ex.redact(err.Error()))
}

func (ex *exchange) host() string { return ex.request.URL.Host }

func (ex *exchange) redact(text string) string {
	c := ex.credentials
	return redact(text, c.SessionToken, c.SecretAccessKey, c.AccessKeyID)
}

// Do implements the SDK's HTTPClient.
func (ex *exchange) Do(request *http.Request) (*http.Response, error) {
	ex.request = request
	addUnsignedHeaders(request)
	// After a failed condition, MinIO resets the connection, which would fail the next write on it.
	request.Close = ex.op == opSwap
	response, err := ex.transport.Do(request)
	if err != nil {
		return nil, ex.unreachable(err)
	}
	ex.google = fromGoogle(response)
	if ex.op == opGet && response.StatusCode == http.StatusOK {
		err = ex.acceptObject(response)
	} else {
		err = ex.acceptDocument(response)
	}
	if err != nil {
		response.Body.Close()
		return nil, err
	}
	ex.bucket.proven.Store(true)
	return response, nil
}

// unreachable returns this package's error for a request that failed with err before it got a
// response.
func (ex *exchange) unreachable(err error) error {
	if inner, ok := errors.AsType[*url.Error](err); ok {
		err = inner.Err
	}
	if bad, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return failf(fs.ErrInvalid, "the certificate of %s is not trusted (%s): set AWS_CA_BUNDLE "+
			"to the file with the certificate of the issuing CA, or correct %s", ex.host(), ex.redact(bad.Err.Error()), endpointSetting)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return failf(fs.ErrInvalid, "%s does not use TLS: correct the port in %s, or begin the endpoint with "+
			"http://", ex.host(), endpointSetting)
	}
	return failf(nil, "cannot reach %s (%s): unless this is an outage, correct endpoint= or "+
		"region= in the URL", ex.host(), ex.redact(err.Error()))
}

// acceptObject returns an error unless the response to a GET of an object looks like a valid S3
// response. It checks only the headers, and does not read the body.
func (ex *exchange) acceptObject(response *http.Response) error {
	if !hasS3Headers(response) || isHTML(response) {
		return ex.notS3(response)
	}
	if response.ContentLength < 0 && response.TransferEncoding == nil && response.ProtoMajor == 1 {
		return failf(nil, "the response from %s has no Content-Length, so it may be incomplete", ex.host())
	}
	response.Body = &objectBody{response.Body, ex}
	return nil
}

// acceptDocument reads the body of a response that does not contain an object, such as a listing or
// the reply to a write. It returns an error unless the response is a successful S3 response.
func (ex *exchange) acceptDocument(response *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(response.Body, maxDocument))
	// Go and nginx respond like this on a TLS port, and may then reset the connection.
	if response.StatusCode == http.StatusBadRequest && response.TLS == nil && bytes.Contains(body, []byte("HTTPS")) {
		return failf(fs.ErrInvalid, "%s requires TLS: begin %s with https://", ex.host(), endpointSetting)
	}
	if err != nil {
		return ex.translate(ex.request.Context(), err)
	}
	response.Body.Close()
	response.Body = io.NopCloser(bytes.NewReader(body))
	root, status := rootElement(body), response.StatusCode
	var accepted bool
	switch {
	case status/100 != 2 || root == "Error":
		return ex.rejected(response, body)
	case ex.op.document != "":
		accepted = root == ex.op.document
	case ex.op == opDelete && status == http.StatusNoContent:
		accepted = true
	case ex.op != opGet:
		// Some object stores label an empty body as HTML.
		accepted = hasS3Headers(response) && (len(body) == 0 || !isHTML(response))
	}
	if !accepted {
		return ex.notS3(response)
	}
	return nil
}

func hasS3Headers(response *http.Response) bool {
	return response.Header.Get("ETag") != "" || response.Header.Get("X-Amz-Request-Id") != ""
}

func isHTML(response *http.Response) bool {
	return strings.HasPrefix(response.Header.Get("Content-Type"), "text/html")
}

// rootElement returns the name of the first element in an XML document, or "" if there is none.
func rootElement(document []byte) string {
	for decoder := xml.NewDecoder(bytes.NewReader(document)); ; {
		token, err := decoder.Token()
		if err != nil {
			return ""
		}
		if start, ok := token.(xml.StartElement); ok {
			return start.Name.Local
		}
	}
}

// objectBody is the body of a downloaded object. It converts read errors to errors of this package.
type objectBody struct {
	io.ReadCloser
	exchange *exchange
}

func (b *objectBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = b.exchange.translate(b.exchange.request.Context(), err)
	}
	return n, err
}

// Format keeps package fmt from printing the credentials of the exchange.
func (b *objectBody) Format(f fmt.State, _ rune) { fmt.Fprint(f, "object in ", b.exchange.bucket) }
