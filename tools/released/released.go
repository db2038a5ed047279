// Package released gives tests what each release has stored, so that every later build is shown to open it.
// docs/develop/testing.md says how to add a release.
package released

import (
	"archive/tar"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Commits are the releases, oldest first.
var Commits = []string{"76f79f6", "70f593ee", "aeef829d"}

// Newest is the release that works beside the present tree in one cluster.
func Newest() string { return Commits[len(Commits)-1] }

// SinceJobs are the releases that have batch jobs.
func SinceJobs() []string { return Commits[1:] }

// SinceEncryption are the releases that encrypt state disks.
func SinceEncryption() []string { return Commits[2:] }

// With these variables the tests of releases write an archive for this package.
const (
	EnvArchive = "RUNINK_STATE_ARCHIVE" // the file to write
	EnvImage   = "RUNINK_STATE_IMAGE"   // the folder that `make image` of the newest release wrote
)

// The files of an archive. That of the first release has only the first three.
const (
	Barn     = "barn"          // the folder of a control node's log and snapshots
	KEK      = "kek"           // the key of that cluster's secrets
	Snapshot = "snapshot.barn" // a backup
	Bundle   = "stock.bundle"  // a pipeline of built-in steps, whose source "orders" is that of tools/e2e/shop
	Disk     = "state.img"     // the state disk of a node that booted the release's image and was founded from the backup
	Cmdline  = "cmdline"       // the kernel command line of that node
)

// What a machine with an encrypted disk has beside Disk and Cmdline. The keys were made for this test, and protect nothing.
const (
	SiteKeys = "keys"     // the folder of `runink image keys`
	Firmware = "firmware" // the variables of OVMF
	TPM      = "tpm"      // the folder of swtpm
)

// EncryptedFiles are those of the archive COMMIT-encrypted.
func EncryptedFiles() []string { return []string{Disk, Cmdline, SiteKeys, Firmware, TPM} }

// UnpackEncrypted is Unpack for the machine of a release that has an encrypted disk.
func UnpackEncrypted(t *testing.T, commit string) string {
	t.Helper()
	return Unpack(t, commit+"-encrypted", EncryptedFiles()...)
}

// Pack writes an archive of the named files and folders of dir. It needs tar and zstd.
func Pack(ctx context.Context, archive, dir string, names ...string) error {
	args := append([]string{"--create", "--use-compress-program=zstd -19", "--file", archive, "--directory", dir}, names...)
	if out, err := exec.CommandContext(ctx, "tar", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("write %s: %w\n%s", archive, err, out)
	}
	return nil
}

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
