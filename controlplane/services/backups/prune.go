package backups

import (
	"cmp"
	"context"
	"regexp"
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/backupstore"
)

// ownFile matches the names that backups write, and those of their unfinished files in a directory.
var ownFile = regexp.MustCompile(`^(\.?\d{8}-\d{8}-\d{6}-\d+\.(barn|artifacts)|artifacts/\.?[0-9a-f]{64})(\.tmp-\d+)?$`)

// prune deletes the files that neither a recorded backup nor a backup of blobs needs. Leadership is confirmed after
// files was listed, so files has nothing from a later leader. It is sorted, so states are deleted before artifacts.
func (r *round) prune(ctx context.Context, files []string, blobs []artifacts.Blob) error {
	st, err := r.currentState(ctx)
	if err != nil || st.Folder != r.Folder {
		return err
	}
	folder := r.store(r.Folder)
	needed := map[string]bool{}
	for _, blob := range blobs {
		needed[r.key.ArtifactName(blob.Digest)] = true
	}
	var listErr error
	for _, b := range st.Backups {
		needed[b.Name+backupstore.StateSuffix] = true
		needed[b.Name+backupstore.ListSuffix] = true
		listErr = cmp.Or(listErr, readList(ctx, folder, b, needed))
	}
	for _, name := range files {
		mayBeNeeded := listErr != nil && strings.HasPrefix(name, backupstore.ArtifactsPrefix)
		if needed[name] || mayBeNeeded || !ownFile.MatchString(name) {
			continue
		}
		if err := r.h.Barn.VerifyLeader(ctx); err != nil { // A later leader may need an old artifact again.
			return err
		}
		if err := folder.Delete(ctx, name); err != nil {
			return err
		}
	}
	if isDamage(listErr) {
		r.h.Log.Warn("no artifacts are deleted until a backup with a damaged list has expired", "err", listErr)
		return nil
	}
	return listErr
}
