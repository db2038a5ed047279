package smb

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// login holds the credentials for a share.
type login struct{ domain, user, password string }

// parseLogin parses a secret, which is USER:PASSWORD or DOMAIN\USER:PASSWORD. Without a secret, it looks in the places
// that mount.cifs and smbclient use.
func parseLogin(auth string) (login, error) {
	auth = strings.TrimRight(auth, "\r\n")
	if auth == "" {
		return defaultLogin()
	}
	user, password, ok := strings.Cut(auth, ":")
	if !ok || user == "" {
		return login{}, connector.Invalid(`set the secret to USER:PASSWORD or DOMAIN\USER:PASSWORD`, "the secret for the share has an invalid format")
	}
	return newLogin("", user, password), nil
}

func newLogin(domain, user, password string) login {
	if d, u, ok := strings.Cut(user, `\`); ok {
		domain, user = d, u
	}
	return login{domain, user, password}
}

// defaultLogin reads ~/.smbcredentials, the conventional location of the file for mount.cifs's credentials= option
// and smbclient's -A flag. It falls back to the environment variables that both tools read.
func defaultLogin() (login, error) {
	errNoCredentials := connector.Invalid(`store the credentials in a secret, and reference it with @secret("PATH", as="auth"); a local run also reads ~/.smbcredentials, and the variables USER and PASSWD`, "no credentials for the share")
	if os.Getenv(connector.EgressEnv) != "" {
		return login{}, errNoCredentials
	}
	if home, err := os.UserHomeDir(); err == nil {
		found, err := readLogin(filepath.Join(home, ".smbcredentials"))
		if err != nil || found.user != "" {
			return found, err
		}
	}
	if password, ok := os.LookupEnv("PASSWD"); ok && os.Getenv("USER") != "" {
		return newLogin("", os.Getenv("USER"), password), nil
	}
	return login{}, errNoCredentials
}

// readLogin reads a file of NAME = VALUE lines, as described in mount.cifs(8). If the file does not exist, the user
// is "".
func readLogin(path string) (login, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return login{}, nil
	}
	if err != nil {
		return login{}, connector.Invalid("make the file readable, or remove it", "read the SMB credentials: %w", err)
	}
	defer f.Close()
	values := map[string]string{}
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), "=")
		if name = strings.TrimSpace(name); name != "password" { // a password may start with a space
			value = strings.TrimSpace(value)
		}
		values[name] = value
	}
	if err := lines.Err(); err != nil {
		return login{}, connector.Invalid("check that `smbclient -A` can read the file", "read %s: %w", path, err)
	}
	if values["username"] == "" {
		return login{}, connector.Invalid("add username=, password= and optionally domain=, each on its own line", "%s does not specify a user", path)
	}
	return newLogin(values["domain"], values["username"], values["password"]), nil
}
