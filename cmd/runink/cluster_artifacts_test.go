package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/tools/testenv"
)

// A backup saves the artifacts that runs reference, but not the releases that were uploaded for node upgrades.
func TestBackupArtifacts(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startRealCluster(t)
	writeBadFiles(t, c.work)
	c.mustRun("herd", "put", "analytics")
	c.mustRun("run", "count.dsl")
	cmd := &cobra.Command{}
	addClientFlags(cmd)
	cmd.SetContext(t.Context())
	api, err := dialAPI(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	var files []string
	for _, name := range release.ProgramNames() {
		files = append(files, filepath.Join(t.TempDir(), name))
		if err := os.WriteFile(files[len(files)-1], []byte(name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var packed bytes.Buffer
	if err := release.Pack(&packed, release.ProgramNames(), files); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(t.TempDir(), "release")
	if err := os.WriteFile(archive, packed.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	digest, _, err := newUploader(api, release.Owner, io.Discard).file(t.Context(), "release", archive)
	if err != nil {
		t.Fatal(err)
	}
	c.mustRun("cluster", "snapshot", filepath.Join(c.home, "prod.barn"), "--with-artifacts")
	key, err := backup.ClusterKeys(t.Context(), api, "")("")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(c.home, key.ArtifactName(digest))); !os.IsNotExist(err) {
		t.Errorf("the release was saved with the backup: %v", err)
	}
	if saved, err := os.ReadDir(filepath.Join(c.home, "artifacts")); err != nil || len(saved) < 2 {
		t.Errorf("saved artifacts are %v, %v; want the bundle and the input", saved, err)
	}
}
