package s3

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// The names of settings, as they appear in error messages.
const (
	endpointSetting = "endpoint= in the URL (or AWS_ENDPOINT_URL)"
	regionSetting   = "region= in the URL (or AWS_REGION)"
)

// A failure is an error of this package. It never wraps an error of the SDK, for two reasons. Such
// an error can contain credentials. It can also match fs.ErrNotExist because a configuration file
// is missing, which callers would mistake for a missing object.
type failure struct {
	text string
	kind error // nil for an outage
}

func failf(kind error, format string, args ...any) error {
	return &failure{text: "s3: " + fmt.Sprintf(format, args...), kind: kind}
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.kind }

// mask is the text that replaces a possible credential in an error message.
const mask = "[redacted]"

// longWord matches what could be a key, token or signature, in any common encoding.
var longWord = regexp.MustCompile(`[\w+/=%-]{20,}`)

// redact prepares text from outside this package for an error message. It removes the given secrets
// and every long word that contains a digit, and returns one short line.
func redact(text string, secrets ...string) string {
	const limit = 300
	for _, secret := range secrets {
		if secret != "" {
			text = strings.NewReplacer(secret, mask, url.QueryEscape(secret), mask).Replace(text)
		}
	}
	text = longWord.ReplaceAllStringFunc(text, func(word string) string {
		if strings.ContainsAny(word, "0123456789") {
			return mask
		}
		return word
	})
	text = strings.Join(strings.Fields(text), " ")
	return strings.TrimSuffix(strings.ToValidUTF8(text[:min(len(text), limit)], ""), ".")
}
