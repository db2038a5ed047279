// Package released gives tests the state that each release wrote to disk, so that they can verify that later builds
// can open it. docs/develop/testing.md explains how to add a release.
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

// Commits lists the releases, oldest first.
var Commits = []string{"76f79f6", "70f593ee", "aeef829d", "7f52570b", "98e721e7"}

// Newest returns the latest release, which can run in the same cluster as the current tree.
func Newest() string { return Commits[len(Commits)-1] }

// TooOld returns the latest release whose nodes the current tree refuses.
func TooOld() string { return Commits[len(Commits)-2] }

// SinceJobs returns the releases that support batch jobs.
func SinceJobs() []string { return Commits[1:] }

// SinceEncryption returns the releases that encrypt state disks.
func SinceEncryption() []string { return Commits[2:] }

// SinceSQL returns the releases that run SQL on streams.
func SinceSQL() []string { return Commits[3:] }

// SinceTables returns the releases that have managed tables.
func SinceTables() []string { return Commits[4:] }

// EnvCapture makes the tests of stored checkpoints record a release's checkpoints instead of testing them. Its value
// is COMMIT=DIR, where DIR contains that release's binaries.
const EnvCapture = "RUNINK_CAPTURE_RELEASE"

// These environment variables make the release tests write an archive for this package.
const (
	EnvArchive = "RUNINK_STATE_ARCHIVE" // the file to write
	EnvImage   = "RUNINK_STATE_IMAGE"   // the output directory of the newest release's `make image`
)

// The files in an archive. The archive of release 0.1 has only the first three.
const (
	Barn     = "barn"          // directory with a control node's log and snapshots
	KEK      = "kek"           // the key that protects that cluster's secrets
	Snapshot = "snapshot.barn" // a backup
	Bundle   = "stock.bundle"  // a pipeline of built-in steps, with the "orders" source of tools/e2e/shop
	Disk     = "state.img"     // state disk of a node that ran the release's image, after a bootstrap from the backup
	Cmdline  = "cmdline"       // that node's kernel command line
)

// Bundles is a directory in the archive of a release with managed tables. It has a pipeline of several slices in each
// language.
const Bundles = "bundles"

// The files in the archive COMMIT-tables. The keys were generated for the test and protect nothing.
const (
	FullBackup     = "full.barn"     // a backup that has tables, and the schedules that follow them
	Artifacts      = "artifacts"     // directory with that backup's bundles and rows
	RecoveryKey    = "recovery-key"  // of that backup
	OperatorConfig = "operator.json" // the client configuration of its operator
	OperatorKeys   = "test"          // directory with that operator's keys
)

// TablesFiles returns the files in the archive COMMIT-tables.
func TablesFiles() []string {
	return []string{FullBackup, Artifacts, RecoveryKey, OperatorConfig, OperatorKeys}
}

// UnpackTables is like Unpack, for a release's backup with tables.
func UnpackTables(t *testing.T, commit string) string {
	t.Helper()
	return Unpack(t, commit+"-tables", TablesFiles()...)
}

// The additional files in the archive of a machine with an encrypted disk. The keys were generated for the test and
// protect nothing.
const (
	SiteKeys = "keys"     // output directory of `runink image keys`
	Firmware = "firmware" // OVMF variable store
	TPM      = "tpm"      // swtpm state directory
)

// EncryptedFiles returns the files in the archive COMMIT-encrypted.
func EncryptedFiles() []string { return []string{Disk, Cmdline, SiteKeys, Firmware, TPM} }

// UnpackEncrypted is like Unpack, for a release's machine with an encrypted disk.
func UnpackEncrypted(t *testing.T, commit string) string {
	t.Helper()
	return Unpack(t, commit+"-encrypted", EncryptedFiles()...)
}

// The directories in the archive COMMIT-sql, which package streamsql writes.
const (
	SQLInputs    = "inputs"
	SQLPipelines = "pipelines"
)

// UnpackSQL is like Unpack, for a release's streaming SQL.
func UnpackSQL(t *testing.T, commit string) string {
	t.Helper()
	return Unpack(t, commit+"-sql", SQLInputs, SQLPipelines)
}

// Pack archives the named files and directories in dir. It requires tar and zstd.
func Pack(ctx context.Context, archive, dir string, names ...string) error {
	args := append([]string{"--create", "--sort=name", "--use-compress-program=zstd -19", "--file", archive, "--directory", dir}, names...)
	if out, err := exec.CommandContext(ctx, "tar", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("write %s: %w\n%s", archive, err, out)
	}
	return nil
}

//go:embed testdata/*.tar.zst
var archives embed.FS

// Unpack extracts the named files and directories of a release into a new temporary directory and returns its path.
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
