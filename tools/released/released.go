// Package released gives tests what each release has stored, so that every later build is shown to open it.
// docs/develop/testing.md says how to add a release.
package released

import (
	"archive/tar"
	"embed"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Commits are the releases, oldest first.
var Commits = []string{"76f79f6", "70f593ee"}

// Newest is the release that works beside the present tree in one cluster.
func Newest() string { return Commits[len(Commits)-1] }

// SinceJobs are the releases that have batch jobs.
func SinceJobs() []string { return Commits[1:] }

// The files of an archive. That of the first release has only the first three.
const (
	Barn     = "barn"          // the folder of a control node's log and snapshots
	KEK      = "kek"           // the key of that cluster's secrets
	Snapshot = "snapshot.barn" // a backup
	Bundle   = "stock.bundle"  // a pipeline of built-in steps, whose source "orders" is that of tools/e2e/shop
	Disk     = "state.img"     // the state disk of a node that booted the release's image and was founded from the backup
	Cmdline  = "cmdline"       // the kernel command line of that node
)

//go:embed testdata/*.tar.zst
var archives embed.FS

// Unpack writes the named files and folders of a release to a new temporary folder, and returns that folder.
func Unpack(t *testing.T, commit string, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unpack(commit, dir, names); err != nil {
		t.Fatalf("unpack the state of release %s: %v", commit, err)
	}
	return dir
}

func unpack(commit, dir string, names []string) error {
	f, err := archives.Open("testdata/" + commit + ".tar.zst")
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		return err
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		switch top, _, _ := strings.Cut(h.Name, "/"); {
		case !slices.Contains(names, top):
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(filepath.Join(dir, h.Name), 0o700)
		default:
			err = write(filepath.Join(dir, h.Name), r)
		}
		if err != nil {
			return err
		}
	}
}

func write(file string, r io.Reader) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}
