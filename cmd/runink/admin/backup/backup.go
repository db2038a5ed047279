// Package backup takes, inspects, prunes and restores backups of a cluster's state and of the artifacts of its runs.
//
// A backup or an artifact appears under its final name only when it is complete and durable. Pruning keeps every
// artifact that a backup in the same directory references. The package never decrypts secrets.
package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
)

// File is a backup that has been read into memory.
type File struct {
	Location backupstore.Location
	Path     string // of the file, or of its temporary copy if it is in S3
	Digest   string // SHA-256 of the file, in hexadecimal
	State    barn.View

	remote backupstore.Store // the backup's folder in S3, or nil
}

// Open reads the backup at path.
func Open(path string) (*File, error) {
	const op = "read backup"
	f, err := os.Open(path)
	if err != nil {
		return nil, errs.E(errs.NotFound, op, "%w", err).WithField("FILE")
	}
	defer f.Close()
	sum := sha256.New()
	v, err := barn.ReadBackup(io.TeeReader(f, sum))
	if err != nil {
		return nil, errs.E(errs.KindOf(err), op, "%w", err).At(path).WithHint("%s", errs.HintOf(err))
	}
	return &File{Location: backupstore.Location{Dir: path}, Path: path, Digest: hex.EncodeToString(sum.Sum(nil)), State: v}, nil
}
