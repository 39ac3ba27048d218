package settings

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		"s3://b/p?endpoint=https://host:9000&region=eu-west-1&style=path": "",
		"s3://id:se/cret@b/p":            "s3://xxxxx@b/p",
		"s3://b?token=sec&ret":           "s3://b?token=xxxxx&xxxxx",
		"s3://b?Secret==":                "s3://b?xxxxx",
		"s3://b?region=Sec/ret":          "s3://b?region=xxxxx",
		"s3://b?endpoint=http://h?key=s": "s3://b?endpoint=http://h?key=xxxxx",
		"s3://b?endpoint=http://h;key=s": "s3://b?endpoint=xxxxx",
		"s3://b#secret":                  "s3://b#xxxxx",
	} {
		if want == "" {
			want = text
		}
		assert.Equal(t, want, Redact(text))
	}
}
