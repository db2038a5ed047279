package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// keyedConnector is a test connector that requires a key in order to read.
type keyedConnector struct{}

const keyedConnectorBinary = "runink-connect-yard"

func (keyedConnector) Plan(connector.Endpoint) (connector.Facts, error) {
	return connector.Facts{Format: "csv"}, nil
}

func (keyedConnector) Splits(context.Context, connector.Endpoint) ([]connector.Split, error) {
	return []connector.Split{{Name: "all", Size: -1}}, nil
}

func (keyedConnector) Read(_ context.Context, e connector.Endpoint, _ connector.Split, w io.Writer) error {
	if e.Auth != "planted" {
		return errors.New("the yard is locked")
	}
	_, err := io.WriteString(w, "fence\n5\n")
	return err
}

// installKeyedConnector puts the connector on the PATH, and returns a file that holds its key.
func installKeyedConnector(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(self, filepath.Join(dir, keyedConnectorBinary)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
	key := filepath.Join(dir, "key")
	if err := os.WriteFile(key, []byte("planted"), 0o600); err != nil {
		t.Fatal(err)
	}
	return key
}

func TestShowWithSecret(t *testing.T) {
	key := installKeyedConnector(t)
	dir := filepath.Dir(key)
	for flag, want := range map[string]string{
		"--secret=@" + key: "", "--rows=5": "locked", "--secret=planted": "expected @FILE", "--secret=@" + dir + "/none": "no such file",
	} {
		c := newRootCmd()
		var out bytes.Buffer
		c.SetOut(&out)
		c.SetErr(&out)
		c.SetArgs([]string{"show", "yard://a", flag})
		err := c.ExecuteContext(t.Context())
		switch {
		case want == "" && (err != nil || !strings.Contains(out.String(), "fence")):
			t.Errorf("%s: error = %v, want success with the column fence\n%s", flag, err, &out)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "planted")):
			t.Errorf("%s: %v; want %q", flag, err, want)
		}
	}
}
