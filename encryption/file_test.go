package encryption_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

func TestFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	secret := func(digit string) string { return strings.Repeat(digit, 2*encryption.SecretLen) }
	write := func(text string, mode os.FileMode) {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		require.NoError(t, os.Chmod(path, mode))
	}
	keys := encryption.File(path)
	_, err := keys.Current()
	require.ErrorIs(t, err, encryption.ErrKey)
	require.ErrorIs(t, err, os.ErrNotExist)

	write("# ours\n2 "+secret("b")+"\n\n1 "+secret("a")+"\n", 0o600)
	current, err := keys.Current()
	require.NoError(t, err)
	assert.Equal(t, uint32(2), current.ID())
	one, err := keys.Key(1)
	require.NoError(t, err)
	assert.NotEqual(t, xaes.Of(current).Check(), xaes.Of(one).Check())
	_, err = keys.Key(3)
	require.ErrorIs(t, err, encryption.ErrKey)

	utf16 := "\xFF\xFE" // as a Windows shell saves it
	for _, c := range "1 " + secret("a") + "\r\n" {
		utf16 += string([]byte{byte(c), 0})
	}
	for _, text := range []string{"\uFEFF1 " + secret("a"), utf16, "# Schl\xFCssel\n1 " + secret("a")} {
		write(text, 0o600)
		again, err := keys.Current()
		require.NoError(t, err)
		assert.Equal(t, xaes.Of(one).Check(), xaes.Of(again).Check())
	}

	for text, want := range map[string]string{
		utf16[2:]:                      "line 1: ",
		"\x00" + utf16[2:len(utf16)-1]: "line 1: ",
		"#\x00\n\x00" + utf16[2:]:      "line 2: ",
		utf16 + "#":                    "line 2: the text is not valid UTF-16",
	} {
		write(text, 0o600)
		_, err := keys.Current()
		require.ErrorIs(t, err, encryption.ErrKey)
		assert.ErrorContains(t, err, path+", "+want)
		assert.Regexp(t, "UTF-16.* save the file as UTF-8", err.Error())
	}

	for name, text := range map[string]string{
		"empty": "# nothing\n", "one word": secret("a"), "id 0": "0 " + secret("a"), "short": "1 abcd", "no digits": "1 " + secret("x"),
		"twice": "1 " + secret("a") + "\n1 " + secret("b"), "a bad line after the key": "1 " + secret("a") + "\n2 " + secret("c")[1:],
	} {
		t.Run(name, func(t *testing.T) {
			write(text, 0o600)
			_, err := keys.Key(1)
			require.ErrorIs(t, err, encryption.ErrKey)
			for _, digit := range []string{"a", "b", "c", "x"} {
				assert.NotContains(t, err.Error(), strings.Repeat(digit, 8), "the error shows a secret")
			}
		})
	}
	if runtime.GOOS == "windows" {
		return
	}
	for _, mode := range []os.FileMode{0o604, 0o644, 0o620, 0o602} {
		write("1 "+secret("a"), mode)
		_, err := keys.Current()
		require.ErrorIs(t, err, encryption.ErrKey, "%v", mode)
	}
	write("1 "+secret("a"), 0o440) // the permissions of a mounted secret
	_, err = keys.Current()
	require.NoError(t, err)
	_, err = encryption.File(filepath.Dir(path)).Current()
	require.ErrorIs(t, err, encryption.ErrKey)
}
