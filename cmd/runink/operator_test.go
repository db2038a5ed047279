package main

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
)

// A caller who uses an API key may have an operator's configuration without the certificate, so the expiry check is
// skipped.
func TestExpiryWarningSkippedWithAPIKey(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	cfg, err := clientconfig.Load()
	if err != nil {
		t.Fatal(err)
	}
	cfg.Current, cfg.Contexts["prod"] = "prod", &clientconfig.Context{Cluster: "prod", Operator: "sha256:0"}
	if err := cfg.Save(); err != nil {
		t.Fatal(err)
	}
	c := &cobra.Command{}
	if err := warnOfExpiry(c, time.Now()); err == nil {
		t.Error("no error for an operator without a certificate")
	}
	t.Setenv(clientconfig.EnvAPIKey, "rk_key")
	if err := warnOfExpiry(c, time.Now()); err != nil {
		t.Error(err)
	}
}

// Invalid operator names are rejected up front, because the server would never accept a certificate with such a
// name.
func TestOperatorWithABadName(t *testing.T) {
	for name, valid := range map[string]bool{"bob": true, "eve/x": false, "Bob Smith": false, "": false} {
		if err := checkDNSLabel("operator add", name, "NAME"); (err == nil) != valid || !valid && !errors.Is(err, errs.Invalid) {
			t.Errorf("checkDNSLabel(%q) = %v, want valid = %t", name, err, valid)
		}
	}
}
