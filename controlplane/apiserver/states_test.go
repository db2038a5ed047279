package apiserver

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/seal"
)

// unpackState unpacks the files of an archive in testdata/states.
func unpackState(t *testing.T, archive string) string {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	dir := t.TempDir()
	for tr := tar.NewReader(z); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			if err := os.MkdirAll(path, 0o700); err != nil {
				t.Fatal(err)
			}
			continue
		}
		data, err := io.ReadAll(tr)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func openState(t *testing.T, dir, id string) *barn.Barn {
	t.Helper()
	reg := &barn.Registry{}
	identity.Register(reg, identity.Options{})
	secrets.Register(reg, secrets.Options{HerdExists: func(*barn.Tx, string) bool { return true }})
	Pipelines(PipelineOptions{}).Commands(reg)
	_, trans := raft.NewInmemTransport(raft.ServerAddress(id))
	b, err := barn.Open(t.Context(), barn.Config{ID: id, Dir: filepath.Join(dir, "barn"), Registry: reg, Transport: barn.Transport{Custom: trans}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// What every release stored opens whole: tables, log and snapshot, under the key of that cluster.
// tools/e2e/processes (TestStateOfARelease) makes the archives.
func TestStatesOfReleases(t *testing.T) {
	archives, err := filepath.Glob("testdata/states/*.tar.zst")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, a := range archives {
		t.Run(filepath.Base(a), func(t *testing.T) {
			dir := unpackState(t, a)
			b := openState(t, dir, "nobody")
			members := b.Members()
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			if len(members) != 1 {
				t.Fatalf("members %v", members)
			}
			b = openState(t, dir, members[0].ID)
			defer b.Close()
			if _, err := b.WaitLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
			ring, err := seal.LoadRing(filepath.Join(dir, "kek"))
			if err != nil {
				t.Fatal(err)
			}
			v, err := b.View(t.Context(), barn.Linearizable)
			if err != nil {
				t.Fatal(err)
			}
			isWhole(t, v)
			got, err := secrets.New(b, &keyring{Ring: ring}).Open(t.Context(), secrets.Read{Node: "n1", Herd: "shop", Paths: []string{"warehouse/password"}})
			if err != nil || string(got["warehouse/password"]) != "open sesame" {
				t.Errorf("the secret is %q, %v", got, err)
			}
			data, err := os.ReadFile(filepath.Join(dir, "snapshot.barn"))
			if err != nil {
				t.Fatal(err)
			}
			if v, err = barn.ReadBackup(bytes.NewReader(data)); err != nil {
				t.Fatal(err)
			}
			isWhole(t, v)
		})
	}
}

// isWhole looks for what the user of TestStateOfARelease did.
func isWhole(t *testing.T, v barn.View) {
	t.Helper()
	if c, ok, err := identity.ReadCluster(v); err != nil || !ok || c.Name != "test" {
		t.Errorf("cluster %+v, %v", c.Name, err)
	}
	if h, ok, err := identity.ReadHerd(v, "shop"); err != nil || !ok {
		t.Errorf("herd %+v, %v", h, err)
	}
	if keys, err := identity.Keys(v); err != nil || len(keys) != 1 || keys[0].Name != "old" {
		t.Errorf("API keys %+v, %v", keys, err)
	}
	if all, live := model.Stored(v); all != 2 || live != 0 {
		t.Errorf("%d runs, %d not over", all, live)
	}
	data, err := governance.Datasets(v, governance.DatasetQuery{Visible: func(string) bool { return true }})
	if err != nil || len(data) == 0 {
		t.Errorf("datasets %+v, %v", data, err)
	}
	audits := 0
	v.Range("/audit/", func(_ string, val barn.Value) bool {
		if _, err := barn.ParseAudit(val.Data); err != nil {
			t.Error(err)
		}
		audits++
		return true
	})
	if audits < 10 {
		t.Errorf("%d audit records", audits)
	}
}
