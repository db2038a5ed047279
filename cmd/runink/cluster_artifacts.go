package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/release"
)

// artifactsFolder is beside backups, and holds what their runs refer to, by digest.
const artifactsFolder = "artifacts"

func artifactFile(backup, digest string) string {
	return filepath.Join(filepath.Dir(backup), artifactsFolder, strings.TrimPrefix(digest, "sha256:"))
}

// blobsOfRuns leaves out what `runink node upgrade` uploaded: a cluster that comes back has its programs.
func blobsOfRuns(v barn.View) ([]artifacts.Blob, error) {
	all, err := artifacts.Blobs(v)
	return slices.DeleteFunc(all, func(b artifacts.Blob) bool { return slices.Equal(b.Herds, []string{release.Owner}) }), err
}

// saveArtifacts copies what a backup's runs refer to and is not there yet.
func saveArtifacts(c *cobra.Command, api *apiclient.Client, backup string) error {
	v, _, err := openBackup(backup)
	if err != nil {
		return err
	}
	blobs, err := blobsOfRuns(v)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(filepath.Dir(backup), artifactsFolder), 0o700); err != nil {
		return errs.E(errs.Invalid, "save artifacts", "%w", err).WithField("FILE")
	}
	files, dropped, bytes := 0, 0, int64(0)
	for _, b := range blobs {
		path := artifactFile(backup, b.Digest)
		if _, err := os.Stat(path); err == nil {
			continue
		}
		switch err := saveArtifact(c, api, b, path); {
		case errors.Is(err, errs.NotFound) && b.Passing:
			dropped++
		case errors.Is(err, errs.NotFound): // it was collected since, or every copy is lost
			fmt.Fprintf(c.ErrOrStderr(), "%s is not in the cluster any more\n", b.Digest)
		case err != nil:
			return err
		default:
			files, bytes = files+1, bytes+b.Size
		}
	}
	fmt.Fprintf(c.ErrOrStderr(), "%d artifacts were new, %s; %d are saved in all\n", files, size(bytes), len(blobs)-dropped)
	if dropped > 0 {
		return errs.E(errs.Unavailable, "save artifacts", "%d files of checkpoints are gone, so their runs cannot continue from this backup", dropped).
			WithHint("take the backup again; the leader keeps such files during a backup, unless it is replaced or restarted")
	}
	return nil
}

// saveArtifact writes one blob whole, or nothing.
func saveArtifact(c *cobra.Command, api *apiclient.Client, b artifacts.Blob, path string) (err error) {
	const op = "save artifact"
	f, err := os.CreateTemp(filepath.Dir(path), ".part-")
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("FILE")
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(f.Name())
		}
	}()
	if err := fetchBlob(c.Context(), api, "", b.Digest, f); err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return errs.E(errs.Exhausted, op, "%w", err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return nil
}

// restoreArtifacts gives the cluster what the runs of a backup refer to and no control node has, and
// lists what is not beside the backup either.
func restoreArtifacts(c *cobra.Command, api *apiclient.Client, backup string, v barn.View) error {
	blobs, err := blobsOfRuns(v)
	if err != nil {
		return err
	}
	var missing []artifacts.Blob
	restored := 0
	for _, b := range blobs {
		st, err := v1.NewArtifactServiceClient(api).Stat(c.Context(), &v1.StatBlobRequest{Digest: b.Digest})
		if err != nil {
			return err
		}
		if st.GetComplete() {
			continue
		}
		path := artifactFile(backup, b.Digest)
		if _, err := os.Stat(path); err != nil || len(b.Herds) == 0 {
			missing = append(missing, b)
			continue
		}
		for _, herd := range b.Herds {
			digest, _, err := newUploader(api, herd, c.ErrOrStderr()).file(c.Context(), b.Digest, path)
			if err != nil {
				return err
			}
			if digest != b.Digest {
				return errs.E(errs.Corrupt, "restore artifacts", "the file holds %s", digest).At(path).WithHint("remove it, and restore again: its runs are then listed as incomplete")
			}
		}
		restored++
	}
	if restored > 0 {
		fmt.Fprintf(c.OutOrStdout(), "%d artifacts were restored from %s.\n", restored, filepath.Join(filepath.Dir(backup), artifactsFolder))
	}
	if len(missing) > 0 {
		fmt.Fprintf(c.OutOrStdout(), "\n%d bundles, inputs and outputs are lost, for no control node has them and %s neither. Runs and schedules that refer to them:\n",
			len(missing), filepath.Join(filepath.Dir(backup), artifactsFolder))
		for _, id := range referrers(v, missing) {
			fmt.Fprintln(c.OutOrStdout(), "  "+id)
		}
	}
	return nil
}

// referrers names the runs that refer to blobs, each once.
func referrers(v barn.View, blobs []artifacts.Blob) []string {
	var ids []string
	for _, b := range blobs {
		ids = append(ids, artifacts.Referrers(v, b.Digest)...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
