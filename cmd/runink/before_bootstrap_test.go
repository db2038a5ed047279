package main

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
)

// Before a control node exists, the error points to the missing step. Without a context, that is to configure one.
// After `cluster init`, it is to bootstrap the cluster, not to create another root CA.
func TestErrorsBeforeBootstrap(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config.json")
	t.Setenv(clientconfig.EnvConfig, config)
	t.Setenv(envContext, "")
	t.Setenv(envAddress, "")
	t.Setenv(clientconfig.EnvAPIKey, "")
	if _, err := cli(t, "", "cluster", "status"); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "no cluster is configured in "+config) {
		t.Errorf("status without a context: error = %v, want Invalid because no cluster is configured", err)
	}
	mustCLI(t, "", "cluster", "init", "young")
	_, err := cli(t, "", "cluster", "status")
	if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "cluster young has not been bootstrapped") || !strings.Contains(errs.HintOf(err), "runink cluster bootstrap") {
		t.Errorf("status before bootstrap: error = %v (hint %q), want Invalid with a hint to bootstrap", err, errs.HintOf(err))
	}
}

// Recovering a cluster that lost its control nodes requires the first node's kernel command line. It was printed
// long ago, so --again prints it again.
func TestClusterInitAgain(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	printed := mustCLI(t, "", "cluster", "init", "young", "--timescale", "3")
	again := strings.TrimSpace(mustCLI(t, "", "cluster", "init", "young", "--again"))
	if !strings.HasPrefix(again, "runink.cluster=young ") || !strings.Contains(printed, "  "+again+"\n") {
		t.Errorf("init --again printed\n%s\nwant the kernel arguments from the first output:\n%s", again, printed)
	}
	if _, err := cli(t, "", "cluster", "init", "young"); !errors.Is(err, errs.Exists) || !strings.Contains(errs.HintOf(err), "--again") {
		t.Errorf("second init with the same name: error = %v (hint %q), want Exists with a hint about --again", err, errs.HintOf(err))
	}
	if _, err := cli(t, "", "cluster", "init", "other", "--again"); !errors.Is(err, errs.NotFound) {
		t.Errorf("init --again for an unknown cluster: error = %v, want NotFound", err)
	}
}

// A truncated fingerprint is rejected before the command connects or writes anything.
func TestBootstrapWithTruncatedFingerprint(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	mustCLI(t, "", "cluster", "init", "young")
	_, err := cli(t, "", "cluster", "bootstrap", "--address", "127.0.0.1:1", "--fingerprint", "sha256:3f") // nothing listens on this port
	if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "--fingerprint: ") || errs.HintOf(err) == "" {
		t.Errorf("bootstrap error = %v (hint %q), want Invalid for --fingerprint with a hint", err, errs.HintOf(err))
	}
	cfg, err := clientconfig.Load()
	if err != nil || cfg.Contexts["young"].Bootstrap != nil {
		t.Errorf("a bootstrap attempt was recorded: %+v, %v", cfg, err)
	}
}
