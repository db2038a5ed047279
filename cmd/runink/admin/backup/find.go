package backup

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// Find opens the backup that a user has named: a file, or the newest automatic backup in a store or in one of its
// folders. backupKeys is as for Open. The caller must close the result.
func Find(ctx context.Context, a backupstore.Access, backupKeys Keys) (*File, error) {
	location, keys, err := a.Parse()
	if err != nil {
		return nil, err
	}
	client := &bucket.Client{}
	if !isFolder(location) {
		return openAt(ctx, location, keys, client, backupKeys)
	}
	names, err := location.Store(keys, client).List(ctx)
	if err != nil {
		return nil, storeError(err)
	}
	name, err := newest(location, names)
	if err != nil {
		return nil, err
	}
	f, err := openAt(ctx, location.Join(name), keys, client, backupKeys)
	if errors.Is(err, errs.Corrupt) {
		if previous, findErr := newest(location, names[:slices.Index(names, name)]); findErr == nil {
			return nil, errs.E(errs.Corrupt, "", "%w", err).WithHint("use the previous backup, %s", location.Join(previous))
		}
	}
	return f, err
}

func openAt(ctx context.Context, location backupstore.Location, keys bucket.Keys, client *bucket.Client, backupKeys Keys) (*File, error) {
	if location.Dir != "" {
		return Open(location.Dir, backupKeys)
	}
	dir, err := os.MkdirTemp("", "runink-backup-")
	if err != nil {
		return nil, errs.E(errs.Exhausted, "download backup", "%w", err)
	}
	f, err := openRemote(ctx, location.Join("..").Store(keys, client), filepath.Join(dir, path.Base(location.String())), backupKeys)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	f.Location = location
	return f, nil
}

func isFolder(l backupstore.Location) bool {
	if l.Dir == "" {
		return !strings.HasSuffix(l.String(), backupstore.StateSuffix)
	}
	info, err := os.Stat(l.Dir)
	return err == nil && info.IsDir()
}

var automaticName = regexp.MustCompile(`^\d{8}-\d{8}-\d{6}-\d+\.barn$`)

// newest prefers verified backups. It does not choose between folders, because the latest
// backup may be that of a copy of the cluster.
func newest(l backupstore.Location, names []string) (string, error) {
	const op = "find backup"
	isVerified := func(name string) bool {
		_, hasList := slices.BinarySearch(names, strings.TrimSuffix(name, backupstore.StateSuffix)+backupstore.ListSuffix)
		return hasList
	}
	byFolder := map[string]string{}
	for _, name := range names {
		if automaticName.MatchString(path.Base(name)) && (isVerified(name) || !isVerified(byFolder[path.Dir(name)])) {
			byFolder[path.Dir(name)] = name
		}
	}
	switch found := slices.Sorted(maps.Values(byFolder)); len(found) {
	case 0:
		return "", errs.E(errs.NotFound, op, "%s has no automatic backups", l).WithHint("name a backup file, or the store that `runink cluster backups set` was given")
	case 1:
		return found[0], nil
	default:
		return "", errs.E(errs.Invalid, op, "%s has backups of several clusters, or from before and after a recovery", l).
			WithHint("append one of these, each the newest in its folder: /%s", strings.Join(found, ", /"))
	}
}

func storeError(err error) error {
	return errs.E(errs.KindOf(err), "read backup", "%w", err).WithHint("check the location, and for S3 also --endpoint, --region, --ca and --credentials")
}

func openRemote(ctx context.Context, folder backupstore.Store, local string, keys Keys) (*File, error) {
	if err := download(ctx, folder, filepath.Base(local), local, backupstore.Key{}); err != nil {
		return nil, err
	}
	f, err := Open(local, keys)
	if err != nil {
		return nil, err
	}
	f.remote = folder
	return f, nil
}

func download(ctx context.Context, folder backupstore.Store, name, local string, key backupstore.Key) error {
	r, err := folder.Open(ctx, name)
	if err != nil {
		return storeError(err)
	}
	defer r.Close()
	content, err := key.Decrypt(r)
	if err != nil {
		return errs.Wrap("read "+name, err)
	}
	w, err := os.OpenFile(local, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = io.Copy(w, content)
		err = errors.Join(err, w.Close())
	}
	return errs.Wrap("download "+name, err)
}

// artifact returns the path of one of the backup's artifacts, decrypted. The file is in dir, and the next call replaces it.
//
// Errors: errs.NotFound; errs.Corrupt; those of the store.
func (f *File) artifact(ctx context.Context, digest, dir string) (string, error) {
	folder := f.remote
	if folder == nil {
		folder = f.Location.Join("..").Store(bucket.Keys{}, nil)
	}
	local := filepath.Join(dir, "artifact")
	return local, download(ctx, folder, f.key.ArtifactName(digest), local, f.key)
}

// Close removes the files that were downloaded.
func (f *File) Close() error {
	if f.remote == nil {
		return nil
	}
	return os.RemoveAll(filepath.Dir(f.Path))
}
