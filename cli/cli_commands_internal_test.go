//go:build slow

package cli

// CommandNames returns the names of all commands, for the tests of package cli_test.
func CommandNames() (names []string) {
	for _, v := range commands() {
		names = append(names, v.name)
	}
	return names
}
