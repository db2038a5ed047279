package iceberg

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
)

// table is one version of a table's metadata, for reading. It accepts more than the library does: see schema and
// lenient.go. The library makes all changes, from text.
type table struct {
	FormatVersion      int                     `json:"format-version"`
	UUID               string                  `json:"table-uuid"`
	Location           string                  `json:"location"`
	LastSequenceNumber int64                   `json:"last-sequence-number"`
	LastUpdated        int64                   `json:"last-updated-ms"`
	LastColumnID       int                     `json:"last-column-id"`
	Schemas            []schema                `json:"schemas"`
	CurrentSchemaID    int                     `json:"current-schema-id"`
	Specs              []iceberg.PartitionSpec `json:"partition-specs"`
	DefaultSpecID      int                     `json:"default-spec-id"`
	Properties         iceberg.Properties      `json:"properties"`
	CurrentSnapshotID  *int64                  `json:"current-snapshot-id"`
	Snapshots          []snapshot              `json:"snapshots"`
	SnapshotLog        []logEntry              `json:"snapshot-log"`
	Refs               map[string]reference    `json:"refs"`
	NextRowID          int64                   `json:"next-row-id"`
	// Format version 1 may have only these two instead of Schemas and Specs.
	OnlySchema *schema         `json:"schema"`
	OnlySpec   json.RawMessage `json:"partition-spec"`

	text        []byte
	settings    settings
	byID        map[int64]*snapshot
	fileNames   map[int][]string // the name mapping, for files without field IDs
	unsignedIDs bool             // see withSignedIDs

	// The catalog of a directory sets these.
	file     string // the location of text
	movedTo  string // replaces Location in all paths, if the table was copied or moved
	workDir  string // precedes relative paths
	readOnly error

	store  *storage
	budget int // see client
}

type snapshot struct {
	ID             int64              `json:"snapshot-id"`
	Parent         *int64             `json:"parent-snapshot-id,omitempty"`
	SequenceNumber int64              `json:"sequence-number"`
	Time           int64              `json:"timestamp-ms"`
	ManifestList   string             `json:"manifest-list"`
	Manifests      []string           `json:"manifests,omitempty"` // format version 1 only
	Summary        iceberg.Properties `json:"summary"`
	SchemaID       *int               `json:"schema-id,omitempty"`
	FirstRowID     *int64             `json:"first-row-id,omitempty"`
	AddedRows      *int64             `json:"added-rows,omitempty"`
	KeyID          string             `json:"key-id,omitempty"`
}

type logEntry struct {
	Snapshot int64 `json:"snapshot-id"`
	Time     int64 `json:"timestamp-ms"`
}

// reference is a branch or a tag.
type reference struct {
	Snapshot       int64  `json:"snapshot-id"`
	Type           string `json:"type"`
	MinSnapshots   int    `json:"min-snapshots-to-keep,omitempty"`
	MaxSnapshotAge int64  `json:"max-snapshot-age-ms,omitempty"`
	MaxAge         int64  `json:"max-ref-age-ms,omitempty"`
}

const mainBranch = "main"

func unsupported(feature string, args ...any) error {
	return connector.Invalid("rewrite the table without this feature, using another tool", feature+" is not supported", args...)
}

func corrupt(format string, args ...any) error {
	return connector.Invalid("check the table with the tool that wrote it", "invalid table metadata: "+format, args...)
}

func parseTable(text []byte) (*table, error) {
	t := &table{text: text, byID: map[int64]*snapshot{}, fileNames: map[int][]string{}}
	err := json.Unmarshal(text, t)
	if err != nil && json.Unmarshal(withSignedIDs(text), t) == nil {
		t.unsignedIDs, t.readOnly, err = true, errUnsignedIDs(), nil
	}
	switch {
	case t.FormatVersion > 3:
		return nil, unsupported("Iceberg format version %d", t.FormatVersion)
	case err != nil:
		return nil, corrupt("%w", err)
	case t.Properties["encryption.key-id"] != "":
		return nil, unsupported("table encryption")
	}
	if len(t.Schemas) == 0 && t.OnlySchema != nil {
		t.Schemas, t.CurrentSchemaID = []schema{*t.OnlySchema}, t.OnlySchema.ID
	}
	if len(t.Specs) == 0 && t.OnlySpec != nil {
		if err := json.Unmarshal([]byte(`[{"spec-id":0,"fields":`+string(t.OnlySpec)+`}]`), &t.Specs); err != nil {
			return nil, corrupt("%w", err)
		}
	}
	slices.SortFunc(t.Schemas, func(a, b schema) int { return cmp.Compare(a.ID, b.ID) })
	for i := range t.Snapshots {
		t.byID[t.Snapshots[i].ID] = &t.Snapshots[i]
	}
	if t.CurrentSnapshotID != nil && *t.CurrentSnapshotID == -1 {
		t.CurrentSnapshotID = nil
	}
	if ref, ok := t.Refs[mainBranch]; ok && t.CurrentSnapshotID == nil {
		t.CurrentSnapshotID = &ref.Snapshot
	}
	if t.FormatVersion < 1 || t.schema(t.CurrentSchemaID) == nil || t.spec(t.DefaultSpecID) == nil || t.CurrentSnapshotID != nil && t.current() == nil {
		return nil, corrupt("the format version, or the current schema, partition spec or snapshot is missing")
	}
	var mapping iceberg.NameMapping
	if err := json.Unmarshal([]byte(t.Properties.Get("schema.name-mapping.default", "[]")), &mapping); err != nil {
		return nil, corrupt("name mapping: %w", err)
	}
	t.addFileNames(mapping)
	t.Location = strings.TrimRight(t.Location, "/")
	t.settings = parseSettings(t)
	return t, nil
}

func (t *table) addFileNames(mapping []iceberg.MappedField) {
	for _, m := range mapping {
		if m.FieldID != nil {
			t.fileNames[*m.FieldID] = m.Names
		}
		t.addFileNames(m.Fields)
	}
}

func (t *table) schema(id int) *schema {
	if i := slices.IndexFunc(t.Schemas, func(s schema) bool { return s.ID == id }); i >= 0 {
		return &t.Schemas[i]
	}
	return nil
}

// fields returns the current columns.
func (t *table) fields() []field { return t.schema(t.CurrentSchemaID).Fields }

func (t *table) spec(id int) *iceberg.PartitionSpec {
	if i := slices.IndexFunc(t.Specs, func(s iceberg.PartitionSpec) bool { return s.ID() == id }); i >= 0 {
		return &t.Specs[i]
	}
	return nil
}

// scalarColumn is like selectScalar, but also finds a dropped field, which old partitions and deletes may still use.
func (t *table) scalarColumn(id int) (field, error) {
	for _, s := range slices.Backward(t.Schemas) {
		if f, ok := selectScalar(s.Fields, id); ok {
			return f, nil
		}
	}
	return field{}, corrupt("no schema has a scalar field with the ID %d", id)
}

// snapshot returns nil if id is nil or the snapshot has expired.
func (t *table) snapshot(id *int64) *snapshot {
	if id == nil {
		return nil
	}
	return t.byID[*id]
}

func (t *table) current() *snapshot { return t.snapshot(t.CurrentSnapshotID) }

// ancestry yields a snapshot and then its ancestors, as far as they have not expired.
func (t *table) ancestry(head *snapshot) iter.Seq[*snapshot] {
	return func(yield func(*snapshot) bool) {
		for s, left := head, len(t.Snapshots); s != nil && left > 0 && yield(s); left-- { // corrupt metadata could have a cycle
			s = t.snapshot(s.Parent)
		}
	}
}

// locate returns where a file that the metadata names is now.
func (t *table) locate(path string) string {
	if t.workDir != "" && isRelative(path) {
		return t.workDir + canonical(path)
	}
	if t.movedTo == "" {
		return path
	}
	if rest, ok := strings.CutPrefix(canonical(path), canonical(t.Location)+"/"); ok {
		return t.movedTo + "/" + rest
	}
	return path
}
