package iceberg

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
)

// directory is the catalog of a table that is named by its path. It follows the specification's "File System Tables":
// the writer that creates metadata/vN.metadata.json has committed version N.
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
	t.text, t.file, t.workDir = text, file, t.findWorkDir(d.root)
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
	m := object{
		"format-version": def.formatVersion, "table-uuid": uuid.NewString(), "location": d.root,
		"last-sequence-number": 0, "last-updated-ms": time.Now().UnixMilli(), "properties": def.properties,
		"schemas": []any{def.schema}, "current-schema-id": def.schema.ID, "last-column-id": def.lastColumnID,
		"partition-specs": []any{def.spec}, "default-spec-id": def.spec.ID(), "last-partition-id": def.spec.LastAssignedFieldID(),
		"sort-orders": []any{object{"order-id": 0, "fields": []any{}}}, "default-sort-order-id": 0, "snapshots": []any{},
	}
	if def.formatVersion >= 3 {
		m["next-row-id"] = 0
	}
	if err := d.createVersion(ctx, 1, m); err != nil {
		return err
	}
	d.writeHint(ctx, 1)
	return nil
}

func (d *directory) createVersion(ctx context.Context, version int, m object) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	err = d.store.Create(ctx, d.locationOf("v"+strconv.Itoa(version)+metadataSuffix), sectionOf(text))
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
	m, err := u.apply(base, keep)
	if err != nil {
		return err
	}
	if err := d.createVersion(ctx, version, m); err != nil {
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

// apply returns the table's next metadata. It edits the JSON, so that members that this connector does not know survive.
func (u *update) apply(base *table, previousVersions int) (object, error) {
	var m object
	decoder := json.NewDecoder(bytes.NewReader(base.text))
	decoder.UseNumber()
	if err := decoder.Decode(&m); err != nil {
		return nil, err
	}
	list := func(name string) []any {
		elements, _ := m[name].([]any)
		return append([]any{}, elements...)
	}
	log := append(list("metadata-log"), object{"metadata-file": base.file, "timestamp-ms": base.LastUpdated})
	properties := map[string]string{}
	maps.Copy(properties, base.Properties)
	maps.Copy(properties, u.properties)
	m["metadata-log"], m["properties"], m["last-updated-ms"] = log[max(0, len(log)-previousVersions):], properties, base.now()
	if u.schema != nil {
		m["schemas"], m["current-schema-id"], m["last-column-id"] = append(list("schemas"), u.schema), u.schema.ID, u.lastColumnID
	}
	if len(u.expired) > 0 {
		expired := map[any]bool{}
		for _, id := range u.expired {
			expired[json.Number(strconv.FormatInt(id, 10))] = true
		}
		for _, name := range []string{"snapshots", "statistics", "partition-statistics"} {
			m[name] = slices.DeleteFunc(list(name), func(element any) bool {
				o, _ := element.(object)
				id, _ := o["snapshot-id"].(json.Number)
				return expired[id]
			})
		}
		for i, e := range base.SnapshotLog { // a gap in the log would mislead time travel
			if slices.Contains(u.expired, e.Snapshot) {
				m["snapshot-log"] = base.SnapshotLog[i+1:]
			}
		}
	}
	refs := map[string]reference{}
	maps.Copy(refs, base.Refs)
	for _, name := range u.expiredRefs {
		delete(refs, name)
		m["refs"] = refs
	}
	if s := u.snapshot; s != nil {
		refs[mainBranch] = u.head(base)
		m["snapshots"], m["snapshot-log"] = append(list("snapshots"), s), append(list("snapshot-log"), logEntry{s.ID, s.Time})
		m["refs"], m["current-snapshot-id"], m["last-sequence-number"] = refs, s.ID, s.SequenceNumber
		if s.FirstRowID != nil {
			m["next-row-id"] = *s.FirstRowID + *s.AddedRows
		}
	}
	return m, nil
}
