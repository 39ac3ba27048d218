package settings

import (
	"regexp"
	"strings"
)

var (
	// After a colon that begins no port, a question mark may be part of a password.
	userInfo  = regexp.MustCompile(`(?i)(://|%3A%2F%2F)([^/?@[]*:[0-9]*[^0-9/?].*|[^?]*)(@|%40)`)
	parameter = regexp.MustCompile(`[?&#][^?&#]+`)
	harmless  = regexp.MustCompile(`^[?&](endpoint=[^;]*|(region|style)=[a-z0-9-]*|credentials=[A-Z_]{1,12})$`)
)

// Redact returns a setting's text for an error or a report. If it is a URL, everything in it that
// could be a credential is replaced.
func Redact(text string) string {
	if !strings.Contains(text, "://") || strings.HasPrefix(text, "file:///") {
		return text
	}
	return parameter.ReplaceAllStringFunc(userInfo.ReplaceAllString(text, "${1}xxxxx@"), func(p string) string {
		if harmless.MatchString(p) {
			return p
		}
		if name, value, _ := strings.Cut(p, "="); strings.Trim(value, "=") != "" {
			return name + "=xxxxx"
		}
		return p[:1] + "xxxxx"
	})
}
