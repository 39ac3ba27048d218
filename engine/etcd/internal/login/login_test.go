package login

import (
	"encoding/base64"
	"testing"
	"time"
)

func TestPeriodFor(t *testing.T) {
	jwt := func(claims string) string {
		return "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".c2ln"
	}
	for token, want := range map[string]time.Duration{
		"":                    time.Minute,
		"abcdefghijklmnop.17": time.Minute, // a simple token
		"a.%.c":               time.Minute,
		jwt(`[]`):             time.Minute,
		jwt(`{}`):             time.Minute,
		jwt(`{"exp":900}`):    time.Minute, // The clocks disagree.
		jwt(`{"exp":1300}`):   time.Minute,
		jwt(`{"exp":1020}`):   5 * time.Second,
		jwt(`{"exp":1001}`):   time.Second,
	} {
		if got := periodFor(token, time.Unix(1000, 0)); got != want {
			t.Errorf("periodFor(%q) = %v, want %v", token, got, want)
		}
	}
}
