// Package backupstore reads and writes the files of automatic backups, in an S3 bucket or in a directory:
//
//	runink-backups                           shows that the store is the one that the operator has set
//	<cluster>-<ID>/<number>-<time>.barn      a backup of the state; names sort by age
//	<cluster>-<ID>/<number>-<time>.artifacts the artifacts that the backup needs, one name per line
//	<cluster>-<ID>/artifacts/<name>          shared by the backups in the directory
//
// A directory has the layout that `runink cluster snapshot --with-artifacts` writes. A file appears under its name only
// when it is complete and has the expected hash. The list is written last, and shows that the state was verified.
// The state and the artifacts are encrypted; see Key.
package backupstore

import (
	"cmp"
	"context"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

// Parts of the names in a directory.
const (
	StateSuffix     = ".barn"
	ListSuffix      = ".artifacts"
	ArtifactsPrefix = "artifacts/"
)

// Store is a tree of files. Its methods are safe for concurrent use, and return when their context ends or the
// store has stalled for minutes.
type Store interface {
	// Put stores nothing unless content has the size and the hash in o.
	Put(ctx context.Context, o bucket.Object, content io.Reader) error
	// Open returns errs.NotFound if the file does not exist.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the names of all files, including those in subdirectories, sorted.
	List(ctx context.Context) ([]string, error)
	// Delete succeeds if the file does not exist.
	Delete(ctx context.Context, name string) error
}

// Location is the address of a store. Exactly one field is set.
type Location struct {
	Dir    string          `json:"dir,omitempty"`
	Bucket bucket.Location `json:"s3,omitzero"`
}

// Access is what a user provides to reach a store. Only the URI applies to a directory.
type Access struct {
	URI, Endpoint, Region string
	CA                    string // PEM
	Credentials           string // KEY:SECRET
}

// Parse validates a.
//
// Errors: errs.Invalid, with the field.
func (a Access) Parse() (Location, bucket.Keys, error) {
	invalid := func(text string) (Location, bucket.Keys, error) {
		return Location{}, bucket.Keys{}, errs.E(errs.Invalid, "locate backups", "%s", text).WithField("uri").WithHint("use s3://BUCKET/PREFIX, or a path")
	}
	switch {
	case a.URI == "":
		return invalid("a value is required")
	case strings.Contains(a.URI, "://"):
	case a != Access{URI: a.URI}:
		return invalid("an endpoint, a region, a CA and credentials apply only to S3")
	default:
		return Location{Dir: filepath.Clean(a.URI)}, bucket.Keys{}, nil
	}
	l, err := bucket.ParseLocation(a.URI, a.Endpoint, a.Region, a.CA)
	if err != nil {
		return Location{}, bucket.Keys{}, err
	}
	if l.Folder == "" {
		return invalid("the bucket needs a prefix")
	}
	keys, err := bucket.ParseKeys(a.Credentials)
	return Location{Bucket: l}, keys, err
}

// Join returns the location of a file or a directory within l.
func (l Location) Join(name string) Location {
	if l.Dir != "" {
		l.Dir = filepath.Join(l.Dir, name)
	} else {
		l.Bucket.Folder = path.Join(l.Bucket.Folder, name)
	}
	return l
}

// String returns the path or the s3:// URI.
func (l Location) String() string { return cmp.Or(l.Dir, strings.TrimSuffix(l.Bucket.URI(""), "/")) }

// Store returns the store at l. It does no I/O.
func (l Location) Store(keys bucket.Keys, client *bucket.Client) Store {
	if l.Dir != "" {
		return directory(l.Dir)
	}
	return s3{&bucket.Bucket{Location: l.Bucket, Keys: keys, Client: client}}
}

type s3 struct{ *bucket.Bucket }

func (s s3) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, _, err := s.Get(ctx, name, 0)
	return r, err
}

func (s s3) List(ctx context.Context) (all []string, _ error) {
	for after := ""; ; after = all[len(all)-1] {
		names, more, err := s.Bucket.List(ctx, after)
		all = append(all, names...)
		if err != nil || !more {
			slices.Sort(all)
			return all, err
		}
	}
}
