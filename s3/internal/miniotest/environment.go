package miniotest

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// isolation lists the environment variables that stop the SDK from using the instance metadata
// service and the user's AWS configuration files.
var isolation = []string{
	"AWS_EC2_METADATA_DISABLED=true",
	"AWS_CONFIG_FILE=" + os.DevNull,
	"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
}

func forSDK(variable string) bool { return strings.HasPrefix(variable, "AWS_") }

// variables returns the environment variables that a client needs to use the server: the
// credentials, the region and the certificate.
func (s *Server) variables() []string {
	return append(Root.Env("AWS"), "AWS_REGION="+Region, "AWS_CA_BUNDLE="+s.CABundle)
}

// Environ returns the complete environment for a child process that uses the server as Root: the
// current one, with all AWS_ variables replaced.
func (s *Server) Environ() []string {
	return slices.Concat(slices.DeleteFunc(os.Environ(), forSDK), isolation, s.variables())
}

// Setenv is like Environ, but sets the variables in the current process until the test ends.
func (s *Server) Setenv(t testing.TB) {
	Isolate(t)
	Setenv(t, s.variables()...)
}

// Isolate removes all credentials and other SDK settings from the environment until the test ends,
// and disables the instance metadata service and the shared configuration files.
func Isolate(t testing.TB) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); forSDK(variable) {
			t.Setenv(name, "") // restores the value later
			os.Unsetenv(name)
		}
	}
	Setenv(t, isolation...)
}

// Setenv sets variables of the form "NAME=value" until the test ends.
func Setenv(t testing.TB, variables ...string) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}
