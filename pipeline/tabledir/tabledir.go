// Package tabledir stores the managed tables of local runs.
//
// A table is a symbolic link in .runink/tables to a hidden directory, which holds the description and one Parquet file for each write.
// An append renames one file into that directory, and a replacement renames one link, so other programs see either
// atomically. Only the latest version is kept.
package tabledir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang/projectroot"
)

// Dir is a directory of tables. It need not exist.
type Dir string

// In returns the tables of the pipelines and queries in dir. All directories of a project share theirs.
func In(dir string) Dir { return Dir(filepath.Join(cmp.Or(projectroot.Find(dir), dir), relativePath)) }

const (
	relativePath    = ".runink/tables"
	descriptionFile = ".table.json"
	filePattern     = "*.parquet"
)

// Table describes the latest version of a table.
type Table struct {
	Version int          `json:"version"`
	Rows    int64        `json:"rows"`
	Files   int          `json:"files"`
	Schema  table.Schema `json:"schema"`
	// Layout and Partitions, which holds the rows by name, are set if the table is partitioned.
	Layout     *table.Layout    `json:"layout,omitempty"`
	Partitions map[string]int64 `json:"partitions,omitempty"`
	// Definition is set for a view or an external table.
	Definition *table.Definition `json:"definition,omitempty"`
}

func (d Dir) path(elements ...string) string {
	return filepath.Join(append([]string{string(d)}, elements...)...)
}

// Files returns the pattern of a table's files, whose names are in the order of the writes or partitions.
func (d Dir) Files(name string) string { return d.path(name, filePattern) }

// Incoming returns the path at which a writer that holds the lock puts its file for Commit.
func (d Dir) Incoming(name string) string { return d.path("." + name + ".parquet") }

// Names returns the sorted names of the tables.
func (d Dir) Names() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		_, statErr := os.Stat(d.path(e.Name(), descriptionFile))
		if canonical, err := plan.ParseTableName(e.Name()); err == nil && statErr == nil && canonical == e.Name() {
			names = append(names, canonical)
		}
	}
	return names, err
}

// Read returns a table.
//
// Errors: NotFound; Corrupt.
func (d Dir) Read(name string) (t Table, err error) {
	data, err := os.ReadFile(d.path(name, descriptionFile))
	if errors.Is(err, fs.ErrNotExist) {
		return t, table.NotFound(name, "the directory "+relativePath)
	} else if err != nil {
		return t, errs.Wrap("read table "+name, err)
	}
	if err := json.Unmarshal(data, &t); err != nil || t.Version < 1 || len(t.Schema.Fields) == 0 {
		return Table{}, d.corrupt(name, descriptionFile+" is damaged")
	}
	return t, nil
}

func (d Dir) corrupt(name, cause string) error {
	return errs.E(errs.Corrupt, "read table "+name, "%s", cause).WithHint("remove %s, and write the table again", d.path(name))
}

// Check is like Read, but also fails if one of the table's files is missing.
func (d Dir) Check(name string) error {
	t, err := d.Read(name)
	if err := cmp.Or(err, t.Definition.CheckStored("read table "+name, name)); err != nil {
		return err
	}
	found, err := fs.Glob(os.DirFS(d.path(name)), filePattern)
	if err == nil && len(found) < t.Files {
		return d.corrupt(name, fmt.Sprintf("it has only %d of its %d files", len(found), t.Files))
	}
	return err
}

// Lock excludes the other writers of all tables in the directory, which it creates if necessary.
func (d Dir) Lock() (unlock func() error, err error) {
	if err := os.MkdirAll(string(d), 0o755); err != nil {
		return nil, errs.Wrap("lock tables", err)
	}
	f, err := os.Open(string(d))
	if err != nil {
		return nil, errs.Wrap("lock tables", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, errs.Wrap("lock tables", errors.Join(err, f.Close()))
	}
	return f.Close, nil
}

// Commit adds the Incoming file to a table, which next then describes. The file replaces that of a partition, if it has one.
// The caller must hold the lock.
func (d Dir) Commit(name string, next Table, partition string, keepsFiles bool) error {
	file := cmp.Or(partition, fmt.Sprintf("%010d", next.Version)) + ".parquet"
	if keepsFiles {
		return errs.Wrap("append to table "+name, d.addFile(name, name, file, next))
	}
	return errs.Wrap("replace table "+name, d.replace(name, next.Version, func(directory string) error { return d.addFile(name, directory, file, next) }))
}

// Define creates or replaces a view or an external table.
//
// Errors: Conflict if a table with files has the name.
func (d Dir) Define(name string, definition *table.Definition, schema table.Schema) (err error) {
	unlock, err := d.Lock()
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, unlock()) }()
	old, err := d.Read(name)
	if err == nil && old.Definition == nil {
		return table.HasRows(name)
	} else if err != nil && !errors.Is(err, errs.NotFound) {
		return err
	}
	next := Table{Version: old.Version + 1, Schema: schema, Definition: definition}
	return errs.Wrap("define "+name, d.replace(name, next.Version, func(directory string) error { return d.describe(directory, next) }))
}

// addFile also describes the table beforehand, so that a crash can neither leave rows without their PII marks nor reuse a file name.
func (d Dir) addFile(name, directory, file string, next Table) error {
	before := next
	before.Files--
	if err := d.describe(directory, before); err != nil {
		return err
	}
	if err := os.Rename(d.Incoming(name), d.path(directory, file)); err != nil {
		return err
	}
	return d.describe(directory, next)
}

func (d Dir) describe(directory string, t Table) error {
	data, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return cmp.Or(fsx.WriteFileAtomic(d.path(directory, descriptionFile), data, 0o644), fsx.SyncDir(d.path(directory)))
}

// replace links a name to a new directory, once fill has written that.
func (d Dir) replace(name string, version int, fill func(directory string) error) error {
	prefix := "." + name + "-"
	directory, link := fmt.Sprint(prefix, version), d.path(prefix+"link")
	if err := errors.Join(os.RemoveAll(d.path(directory)), os.RemoveAll(link)); err != nil { // A crash can leave them.
		return err
	}
	if err := errors.Join(os.Mkdir(d.path(directory), 0o755), os.Symlink(directory, link)); err != nil {
		return err
	}
	if err := fill(directory); err != nil {
		return err
	}
	if info, err := os.Lstat(d.path(name)); err == nil && info.IsDir() { // A copy of the directory has followed the link.
		if err := os.RemoveAll(d.path(name)); err != nil {
			return err
		}
	}
	if err := os.Rename(link, d.path(name)); err != nil {
		return err
	}
	if err := fsx.SyncDir(string(d)); err != nil {
		return err
	}
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if isOlder, _ := filepath.Match(prefix+"[0-9]*", e.Name()); isOlder && e.Name() != directory {
			err = errors.Join(err, os.RemoveAll(d.path(e.Name())))
		}
	}
	return err
}
