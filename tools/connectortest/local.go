package connectortest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// InstallConnector installs the test binary as the connector for scheme. It replaces PATH, so the test's pipelines find no other
// connector.
func InstallConnector(t *testing.T, scheme string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(self, filepath.Join(bin, "runink-connect-"+scheme)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	t.Setenv(processEnv, "1")
}

// Run runs a pipeline on this machine, like `runink run --local`.
func Run(t *testing.T, dir, dsl string) (*local.Result, error) {
	t.Helper()
	return RunWith(t, dir, dsl, nil)
}

// RunWith is like Run, for a pipeline with parameters.
func RunWith(t *testing.T, dir, dsl string, params map[string]string) (res *local.Result, err error) {
	t.Helper()
	prefetcher := &connect.Prefetcher{}
	defer func() {
		if err := prefetcher.Close(); err != nil {
			t.Error(err)
		}
	}()
	r, err := compile.Source(prefetcher.Attach(t.Context()), dir, "t.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	if params, err = engine.Resolve(r.Plans[0], params); err != nil {
		return nil, err
	}
	o := &connect.Connectors{Plan: r.Plans[0], Params: params, Log: os.Stderr, Prefetcher: prefetcher}
	defer func() { err = errors.Join(err, o.Close()) }()
	return local.Run(t.Context(), r.Plans[0], dir, params, stock.Program(), local.Options{Connectors: o, TempDir: t.TempDir()})
}
