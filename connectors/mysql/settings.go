package mysql

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// settings maps the names of mysql client options, spelled with hyphens, to their values. Values may be secret.
type settings map[string]string

// readSettings returns the options from the [client] and [mysql] groups of ~/.my.cnf.
func readSettings() (settings, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, nil // a slice has no home directory
	}
	path := filepath.Join(home, ".my.cnf")
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, connector.Invalid("make the file readable, or remove it", "read the MySQL client settings: %w", err)
	}
	defer f.Close()
	s, err := parseSettings(f)
	if err != nil {
		return nil, connector.Invalid("check that `mysql` can read the file", "read %s: %w", path, err)
	}
	return s, nil
}

// parseSettings parses an option file, as described in "Using Option Files" in the MySQL manual.
func parseSettings(r io.Reader) (settings, error) {
	s := settings{}
	inClientGroup := false
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line := strings.TrimSpace(withoutComment(lines.Text()))
		if line == "" || line[0] == '!' { // "!" lines include other files, which usually hold server settings
			continue
		}
		if group, ok := strings.CutPrefix(line, "["); ok {
			group = strings.TrimSuffix(group, "]")
			inClientGroup = group == "client" || group == "mysql"
			continue
		}
		if !inClientGroup {
			continue
		}
		name, value, _ := strings.Cut(line, "=")
		name = strings.ReplaceAll(strings.TrimSpace(name), "_", "-")
		s[name] = unquote(strings.TrimSpace(value))
	}
	return s, lines.Err()
}

// withoutComment removes everything from the first unquoted #. It returns "" for a line that starts with a
// semicolon.
func withoutComment(line string) string {
	if strings.HasPrefix(strings.TrimSpace(line), ";") {
		return ""
	}
	quote := byte(0)
	for i := range len(line) {
		switch c := line[i]; {
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c == '#':
			return line[:i]
		}
	}
	return line
}

var escapes = strings.NewReplacer(`\b`, "\b", `\t`, "\t", `\n`, "\n", `\r`, "\r", `\\`, `\`, `\s`, " ", `\"`, `"`, `\'`, "'")

func unquote(value string) string {
	if n := len(value) - 1; n > 0 && (value[0] == '"' || value[0] == '\'') && value[n] == value[0] {
		value = value[1:n]
	}
	return escapes.Replace(value)
}
