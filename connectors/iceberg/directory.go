package iceberg

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
)

// directory is the catalog of a table that is named by its path. It follows the specification's "File System Tables":
// the writer that creates metadata/vN.metadata.json has committed version N.
//
// The library's hadoop catalog cannot take its place: it is not atomic in S3, and its claim files would not exclude
// other writers of the table.
type directory struct {
	store *storage
	root  string // empty if file is not in a directory named metadata
	file  string // set if the URI names a metadata file
}

const (
	metadataSuffix = ".metadata.json"
	hintFile       = "version-hint.text"

	propertyDeleteVersions = "write.metadata.delete-after-commit.enabled"
)

func newDirectory(e connector.Endpoint, store *storage) (*directory, error) {
	root, err := lake.Root(e)
	d := &directory{store: store, root: root}
	if name := path.Base(root); stemOf(name) != "" {
		d.file, d.root = root, ""
		if dir, ok := strings.CutSuffix(root, "/metadata/"+name); ok {
			d.root = dir
		}
	}
	return d, err
}

// stemOf returns the name of a metadata file without its extensions, and "" for any other file.
func stemOf(name string) string {
	if stem, ok := strings.CutSuffix(strings.TrimSuffix(name, ".gz"), metadataSuffix); ok {
		return strings.TrimSuffix(stem, ".gz")
	}
	return ""
}

// versionOf returns N for vN.metadata.json, and -1 for any other file.
func versionOf(location string) int {
	digits, ok := strings.CutPrefix(stemOf(path.Base(location)), "v")
	if n, err := strconv.Atoi(digits); ok && err == nil {
		return n
	}
	return -1
}

func (d *directory) locationOf(name string) string { return d.root + "/metadata/" + name }

// versions returns the locations of the numbered metadata files, oldest first.
func (d *directory) versions(ctx context.Context) (files []string, err error) {
	entries, err := d.store.List(ctx, d.locationOf(""), "v")
	for _, e := range entries {
		if versionOf(e.Name) >= 0 {
			files = append(files, d.locationOf(e.Name))
		}
	}
	slices.SortFunc(files, func(a, b string) int { return versionOf(a) - versionOf(b) })
	return files, err
}

func (d *directory) currentFile(ctx context.Context) (string, error) {
	if d.file != "" {
		return d.file, nil
	}
	if files, err := d.versions(ctx); err != nil {
		return "", err
	} else if len(files) > 0 {
		return files[len(files)-1], nil // the hint may be stale
	}
	hint, err := d.store.ReadFile(ctx, d.locationOf(hintFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	entries, err := d.store.List(ctx, d.locationOf(""), "")
	if err != nil {
		return "", err
	}
	entries = slices.DeleteFunc(entries, func(e lake.Entry) bool { return stemOf(e.Name) == "" })
	for _, e := range entries {
		if name := string(bytes.TrimSpace(hint)); name == e.Name || name == stemOf(e.Name) {
			return d.locationOf(e.Name), nil
		}
	}
	if len(entries) == 0 {
		return "", connector.Invalid("specify the directory that contains the table's metadata directory", "%w in %s", errNoTable, d.root)
	}
	// The newest file may be left over from a commit that failed.
	return "", connector.Invalid("use catalog=, or read one version by adding /metadata/"+entries[len(entries)-1].Name+" to the URI",
		"the table in %s belongs to a catalog, and only the catalog knows its current version", d.root)
}

func (d *directory) load(ctx context.Context) (*table, error) {
	file, err := d.currentFile(ctx)
	if err != nil {
		return nil, err
	}
	text, err := d.store.ReadFile(ctx, file)
	if errors.Is(err, fs.ErrNotExist) && d.file != "" {
		return nil, connector.Invalid("check that the URI is correct", "%w", err)
	} else if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(text, []byte("\x1f\x8b")) {
		z, err := gzip.NewReader(bytes.NewReader(text))
		if err == nil {
			text, err = io.ReadAll(z)
		}
		if err != nil {
			return nil, corrupt("%s: %w", file, err)
		}
	}
	t, err := parseTable(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	t.file, t.workDir = file, t.findWorkDir(d.root)
	if d.root != "" && t.Properties["write.metadata.path"] == "" && !sameLocation(t.Location, d.root) {
		t.movedTo = d.root
	}
	switch {
	case d.file != "" || versionOf(file) < 0:
		t.readOnly = connector.Invalid("use catalog=, or the directory of a table that has no catalog", "cannot write to the table through %s", file)
	case t.movedTo != "":
		t.readOnly = connector.Invalid("copy its rows to a new table", "cannot write to a table that was moved or copied from %s", t.Location)
	case strings.Contains(path.Base(file), ".gz"): // another writer would create the same version under another name
		t.readOnly = unsupported("writing compressed metadata files")
	}
	return t, nil
}

func sameLocation(a, b string) bool {
	a, b = canonical(a), canonical(b)
	if a == b || !path.IsAbs(a) || !path.IsAbs(b) {
		return a == b
	}
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

func (d *directory) create(ctx context.Context, def *definition) error {
	text, err := def.metadata(d.root)
	if err != nil {
		return err
	}
	if err := d.createVersion(ctx, 1, text); err != nil {
		return err
	}
	d.writeHint(ctx, 1)
	return nil
}

func (d *directory) preview(def *definition) (*table, error) {
	text, err := def.metadata(d.root)
	if err != nil {
		return nil, err
	}
	return parseTable(text)
}

func (d *directory) createVersion(ctx context.Context, version int, text []byte) error {
	err := d.store.Create(ctx, d.locationOf("v"+strconv.Itoa(version)+metadataSuffix), sectionOf(text))
	if errors.Is(err, fs.ErrExist) {
		return errConflict
	}
	return err
}

// writeHint updates the file by which other tools find the current version. The commit does not depend on it.
func (d *directory) writeHint(ctx context.Context, version int) {
	if err := d.store.Write(ctx, d.locationOf(hintFile), sectionOf([]byte(strconv.Itoa(version)))); err != nil {
		slog.Warn("cannot update the table's version hint", "error", err)
	}
}

func (d *directory) commit(ctx context.Context, base *table, u *update) error {
	version, keep := versionOf(base.file)+1, base.settings.previousVersions
	text, err := u.apply(base)
	if err != nil {
		return err
	}
	if err := d.createVersion(ctx, version, text); err != nil {
		return err
	}
	files, err := d.versions(ctx)
	if err != nil {
		return err
	}
	// A very slow writer can create a version that existed before and has since been deleted as too old.
	if len(files) == 0 || versionOf(files[len(files)-1]) > version+keep {
		return errConflict
	}
	d.writeHint(ctx, versionOf(files[len(files)-1]))
	if base.settings.deletesVersions {
		d.store.discard(ctx, slices.DeleteFunc(files, func(f string) bool { return versionOf(f) >= version-keep }))
	}
	return nil
}
