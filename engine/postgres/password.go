package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint/engine"
)

// A PasswordSource supplies passwords that change, such as the short-lived tokens of a managed
// database. See Options.Password.
type PasswordSource interface {
	// Password returns the password for one new connection. It is called concurrently, and must
	// return when ctx is done. After an error, the engine acts as if the server were unreachable.
	Password(ctx context.Context) (string, error)
}

// PasswordFunc adapts a function to [PasswordSource].
type PasswordFunc func(ctx context.Context) (string, error)

// Password returns f(ctx).
func (f PasswordFunc) Password(ctx context.Context) (string, error) { return f(ctx) }

// connConfig returns the configuration for one new connection, with the current password.
func (s *shard) connConfig(ctx context.Context) (config *pgx.ConnConfig, err error) {
	config = s.config.ConnConfig.Copy()
	if s.password == nil {
		return config, nil
	}
	ctx, cancel := context.WithTimeout(ctx, deadAfter)
	defer cancel()
	if config.Password, err = s.password.Password(ctx); err != nil {
		return nil, fmt.Errorf("%w: Options.Password: %w", engine.ErrUnavailable, err)
	}
	return config, nil
}

const urlForm = "write role:password@host/database after the scheme, and percent-encode special characters in the password"

var errMalformed = errors.New("cannot parse the URL: " + urlForm)

var urlScheme = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+.-]*)://`)

// parseURL parses a URL or a list of settings. Its errors do not quote the URL, because pgx cannot
// find the password in a malformed one. It also rejects a URL whose password has run into the name
// of the host or of a setting, which later errors would show.
func parseURL(url string) (*pgxpool.Config, error) {
	if m := urlScheme.FindStringSubmatch(url); m != nil && m[1] != "postgres" && m[1] != "postgresql" {
		return nil, fmt.Errorf("cannot parse the URL: its scheme is %q, but must be postgres", m[1])
	}
	config, err := pgxpool.ParseConfig(url)
	if parse, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		parse.ConnString = "URL"
		if strings.Contains(parse.Error(), "failed to parse as") { // The cause may quote a part.
			return nil, errMalformed
		}
	}
	if err != nil {
		return nil, err
	}
	if host := config.ConnConfig.Host; strings.LastIndex(host, "@") > 0 && host[0] != '/' {
		return nil, errMalformed
	}
	for name := range config.ConnConfig.RuntimeParams {
		if strings.ContainsAny(name, ":@") {
			return nil, errMalformed
		}
	}
	return config, nil
}
