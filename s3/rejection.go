package s3

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/liap-tui/savepoint/backup"
)

// A rejection is an HTTP response that reports an error. Code, Message and Region are empty unless
// the body is an S3 error document.
type rejection struct {
	XMLName               xml.Name `xml:"Error"`
	Code, Message, Region string
	*http.Response        `xml:"-"`
}

// busy reports whether an HTTP status indicates a temporary condition, so that a retry may succeed.
func busy(status int) bool {
	return status >= 500 || status == http.StatusRequestTimeout || status == http.StatusConflict ||
		status == http.StatusTooManyRequests
}

// rejected converts an HTTP response that reports an error to an error of this package.
func (ex *exchange) rejected(response *http.Response, body []byte) error {
	var r rejection
	if xml.Unmarshal(body, &r) != nil {
		r = rejection{}
	}
	r.Response = response
	if err := cmp.Or(ex.outcome(r), ex.wrongLocation(r), ex.wrongCredentials(r)); err != nil {
		return err
	}
	switch {
	case r.Code == "InvalidObjectState":
		return failf(fs.ErrInvalid, "an object in %s is in an archival storage class: restore it, "+
			"and remove the lifecycle rule that moved it there", ex.bucket)
	case r.StatusCode == http.StatusForbidden && (r.Code == "QuotaExceeded" || strings.Contains(r.Message, "cap exceeded")):
		// Ceph and Backblaze use the status of a missing permission for this.
		return failf(fs.ErrPermission, "cannot %s %s, because the account has reached a limit: %s responded %s: raise the quota or cap",
			ex.op.verb, ex.bucket, ex.host(), ex.quote(r))
	case r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusUnauthorized:
		return ex.denied(r)
	case r.Code != "" || busy(r.StatusCode):
		return failf(nil, "cannot %s %s: %s responded %s", ex.op.verb, ex.bucket, ex.host(), ex.quote(r))
	case r.StatusCode == http.StatusRequestEntityTooLarge:
		return failf(fs.ErrInvalid, "a proxy at %s rejects large uploads: raise its limit for "+
			"request bodies to 100 MB", ex.host())
	}
	return ex.notS3(response)
}

// quote returns the status, error code and message of r for use in an error message, with any
// credentials removed.
func (ex *exchange) quote(r rejection) string {
	text := cmp.Or(r.Code, http.StatusText(r.StatusCode))
	if r.Message != "" {
		text += " (" + strings.TrimSuffix(r.Message, ".") + ")"
	}
	return fmt.Sprint(r.StatusCode, " ", ex.redact(text))
}

// outcome returns the error for a rejection that callers expect and handle: a missing object, a
// failed condition, or an unsupported feature. It returns nil for any other rejection.
//
// A 409 ConditionalRequestConflict does not count as a failed condition. The concurrent write may
// fail too, so the object has not necessarily changed, and the request must be retried.
func (ex *exchange) outcome(r rejection) error {
	missing := r.Code == "NoSuchKey" && r.StatusCode == http.StatusNotFound
	unsupported := r.Code == "NotImplemented" || r.StatusCode == http.StatusNotImplemented
	switch {
	case missing && (ex.op == opGet || ex.op == opDelete):
		return failf(fs.ErrNotExist, "no such object in %s", ex.bucket)
	case ex.op == opSwap && (missing || r.StatusCode == http.StatusPreconditionFailed):
		return failf(backup.ErrChanged, "the object in %s has changed", ex.bucket)
	case ex.op == opSwap && unsupported:
		return failf(errors.ErrUnsupported, "the object store at %s does not support conditional writes", ex.host())
	case ex.op == opSwap && r.StatusCode == http.StatusBadRequest && (r.Code == "InvalidArgument" || r.Code == "InvalidRequest"):
		return failf(errors.ErrUnsupported, "the object store at %s rejects conditional writes with %s", ex.host(), ex.quote(r))
	case ex.op == opVersioning && unsupported:
		return failf(errors.ErrUnsupported, "the object store at %s does not report whether the bucket uses versioning", ex.host())
	}
	return nil
}

// wrongLocation returns an error with advice if r shows that the bucket name, endpoint or region is
// wrong. Otherwise it returns nil.
func (ex *exchange) wrongLocation(r rejection) error {
	region := cmp.Or(r.Header.Get("X-Amz-Bucket-Region"), r.Region)
	known := region != ex.region && regionName.MatchString(region)
	switch r.Code {
	case "NoSuchBucket", "InvalidBucketName":
		return failf(fs.ErrInvalid, "the bucket %q does not exist at %s: create it, or correct "+
			"its name in the URL", ex.bucket.name, ex.host())
	case "NoSuchKey":
		if ex.op.document == "" || r.StatusCode != http.StatusNotFound {
			return nil
		}
		return failf(fs.ErrInvalid, "%s interprets the bucket %q as an object, probably because the endpoint already includes the bucket name: remove the bucket "+
			"from %s", ex.host(), ex.bucket.name, endpointSetting)
	case "PermanentRedirect", "InvalidRegion", "InvalidRegionName", "IllegalLocationConstraintException":
	case "AuthorizationHeaderMalformed":
		if !known && !strings.Contains(strings.ToLower(r.Message), "region is wrong") {
			return nil
		}
	default:
		if !known || r.StatusCode/100 != 3 {
			return nil
		}
	}
	if !known {
		region = "the bucket's region"
	}
	return failf(fs.ErrInvalid, "the bucket %q is not in the region %s: set %s to %s",
		ex.bucket.name, ex.region, regionSetting, ex.redact(region))
}

// wrongCredentials returns an error if r rejects the request's signature, because the credentials
// are wrong or expired, or the request's time is off. Otherwise it returns nil.
func (ex *exchange) wrongCredentials(r rejection) error {
	rejects := func(what, suffix string) error {
		return failf(fs.ErrPermission, "%s rejects the %s for %s: correct %s",
			ex.host(), what, ex.bucket, ex.credentialSetting(suffix))
	}
	// The SDK keeps using a role's expired credentials while it cannot renew them, and stores
	// reject those with all sorts of codes. If the clock is wrong, they may only seem expired.
	refused := r.StatusCode == http.StatusUnauthorized || r.StatusCode == http.StatusForbidden ||
		r.Code == "InvalidAccessKeyId" || strings.HasPrefix(r.Code, "InvalidToken")
	if refused && r.Code != "RequestTimeTooSkewed" && ex.credentials.Expired() {
		r.Code = "ExpiredToken"
	}
	switch r.Code {
	case "InvalidAccessKeyId", "AuthorizationHeaderMalformed":
		return rejects("access key ID", "ACCESS_KEY_ID")
	case "SignatureDoesNotMatch":
		return rejects("secret key", "SECRET_ACCESS_KEY")
	case "InvalidToken", "InvalidTokenId":
		return rejects("session token", "SESSION_TOKEN")
	case "ExpiredToken", "TokenRefreshRequired":
		if cache, ok := ex.bucket.credentials.(*aws.CredentialsCache); ok && ex.credentials.CanExpire {
			cache.Invalidate()
			return failf(nil, "the temporary credentials for %s have expired, and will be renewed", ex.bucket)
		}
		return failf(fs.ErrPermission, "the session token for %s has expired: renew %s, or use a "+
			"role or a permanent key", ex.bucket, ex.credentialSetting("SESSION_TOKEN"))
	case "RequestTimeTooSkewed":
		// If the clocks agree, the request was delayed, for example by a suspended process.
		if date, err := http.ParseTime(r.Header.Get("Date")); err == nil && time.Since(date).Abs() < time.Minute {
			return failf(nil, "a request took too long to reach %s", ex.host())
		}
		return failf(fs.ErrInvalid, "this host's clock differs too much from the clock of %s: "+
			"set the correct time, for example with NTP", ex.host())
	}
	return nil
}

var kmsAction = regexp.MustCompile(`\bkms:[A-Z][A-Za-z]+`)

// denied returns the error for a 401 or 403 response that is not about the request's signature. The
// error names the permission that is probably missing.
func (ex *exchange) denied(r rejection) error {
	b := ex.bucket
	arn := "arn:aws:s3:::" + b.name
	allow := fmt.Sprintf("%s on %s/%s*", ex.op.action, arn, b.prefix)
	switch action := kmsAction.FindString(r.Message); {
	case action != "":
		allow = ex.redact(action) + " on the bucket's encryption key"
	case ex.op.document != "":
		allow = ex.op.action + " on " + arn
	case ex.op == opGet:
		allow += ", and s3:ListBucket on " + arn + " so that a missing object is reported as missing"
	}
	if r.Code != "AccessDenied" {
		return failf(fs.ErrPermission, "%s rejected a request to %s %s, and responded %s: correct the endpoint or the "+
			"credentials, which need %s", ex.host(), ex.op.verb, b, ex.quote(r), allow)
	}
	return failf(fs.ErrPermission, "the credentials may not %s %s: in their access policy, allow %s", ex.op.verb, b, allow)
}

// notS3 returns the error for a response that does not follow the S3 protocol. If the endpoint has
// worked before, the error counts as a temporary outage, because many proxies respond with 404 or a
// web page while the object store is down.
func (ex *exchange) notS3(response *http.Response) error {
	text := fmt.Sprintf("the response from %s (status %d) is not from an S3 store", ex.host(), response.StatusCode)
	if ex.bucket.proven.Load() {
		return failf(nil, "%s", text)
	}
	return failf(fs.ErrInvalid, "%s: set %s to the address of the object store's S3 API, and check style= in the URL", text, endpointSetting)
}
