// Package backup takes, inspects, prunes and restores backups of a cluster's state and of the artifacts of its runs.
//
// Backups and artifacts are encrypted with a key that is derived from the recovery key.
// A backup or an artifact appears under its final name only when it is complete and durable. Pruning keeps every
// artifact that a backup in the same directory references. The package never decrypts secrets.
package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// File is a backup that has been read into memory.
type File struct {
	Location backupstore.Location
	Path     string    // of the file, or of its temporary copy if it is in S3
	Digest   string    // SHA-256 of the file, in hexadecimal
	State    barn.View // not set if the backup is encrypted and was opened without Keys

	remote backupstore.Store   // the backup's folder in S3, or nil
	header *backupstore.Header // nil if the backup is not encrypted
	key    backupstore.Key
}

// Keys returns the key of backups for the ID of a recovery key.
type Keys func(id string) (backupstore.Key, error)

// RecoveryKeys returns the Keys of an operator who has only a recovery key.
func RecoveryKeys(recoveryKey string) Keys {
	return func(id string) (backupstore.Key, error) { return backupstore.RecoveryKey(id, recoveryKey) }
}

// ClusterKeys returns Keys that ask the cluster, and then try a recovery key, which may be empty.
func ClusterKeys(ctx context.Context, api *apiclient.Client, recoveryKey string) Keys {
	return func(id string) (backupstore.Key, error) {
		key, err := v1.NewBackupServiceClient(api).GetKey(ctx, &v1.GetBackupKeyRequest{RecoveryKeyId: id})
		if errors.Is(err, errs.NotFound) {
			return backupstore.RecoveryKey(id, recoveryKey)
		}
		return backupstore.Key{ID: key.GetRecoveryKeyId(), Secret: key.GetSecret()}, err
	}
}

// Open reads the backup at path. If keys is nil, it reads only the header of an encrypted backup.
func Open(path string, keys Keys) (*File, error) {
	const op = "read backup"
	file, err := os.Open(path)
	if err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
	}
	defer file.Close()
	sum := sha256.New()
	f := &File{Location: backupstore.Location{Dir: path}, Path: path}
	if err := f.read(bufio.NewReader(io.TeeReader(file, sum)), keys); err != nil {
		return nil, errs.E(errs.KindOf(err), op, "%w", err).At(path).WithHint("%s", errs.HintOf(err))
	}
	f.Digest = hex.EncodeToString(sum.Sum(nil))
	return f, nil
}

func (f *File) read(r *bufio.Reader, keys Keys) (err error) {
	if f.header, err = backupstore.ReadHeader(r); err != nil {
		return errs.Classify(errs.Corrupt, "", err)
	}
	var content io.Reader = r
	if f.header != nil {
		if keys == nil {
			return nil
		}
		if f.key, err = keys(f.header.KeyID); err != nil {
			return err
		}
		if content, err = f.key.Content(f.header, r); err != nil {
			return err
		}
	}
	f.State, err = barn.ReadBackup(content)
	return err
}

// Contents summarises what a backup would restore.
type Contents = backups.Contents

// Contents summarises the backup. It fails with errs.Invalid if the backup has no bootstrapped cluster.
func (f *File) Contents() (c Contents, _ error) {
	if f.header == nil {
		return backups.ContentsOf(f.State)
	}
	if err := json.Unmarshal(f.header.Summary, &c); err != nil {
		return c, errs.E(errs.Corrupt, "read backup", "the file has no summary: %w", err).At(f.Path).WithHint("name a backup of the state, not an artifact")
	}
	c.Keys = slices.DeleteFunc(c.Keys, func(k backups.APIKey) bool { return k.Expires.Before(time.Now()) })
	return c, nil
}

// artifactNames lists the files that the backup needs in its directory.
func (f *File) artifactNames() ([]string, error) {
	if f.header != nil {
		return f.header.Artifacts, nil
	}
	blobs, err := artifacts.BlobsToBackUp(f.State)
	return slicesx.Map(blobs, func(b artifacts.Blob) string { return f.key.ArtifactName(b.Digest) }), err
}
