package metastore

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Prefix starts the key of every Table.
const Prefix = "/table/"

const (
	tables   barn.Table[Table]   = Prefix
	versions barn.Table[Version] = "/tableversion/"
)

// Name identifies a table.
type Name struct {
	Herd  string `json:"herd"`
	Table string `json:"table"`
}

// NameIn returns the table that a source names in a herd.
func NameIn(reader, source string) Name {
	herd, name := plan.SplitHerd(source, reader)
	return Name{herd, name}
}

func (n Name) key() string                  { return n.Herd + "/" + n.Table }
func (n Name) versionKey(number int) string { return fmt.Sprintf("%s/%010d", n.key(), number) }

// owner is the name under which the table references its files.
func (n Name) owner() string { return "table " + n.key() }

// OwnedBy returns the table that one of the results of artifacts.Referrers stands for, if it is a table.
func OwnedBy(referrer string) (Name, bool) {
	key, isTable := strings.CutPrefix(referrer, "table ")
	herd, name, _ := strings.Cut(key, "/")
	return Name{herd, name}, isTable
}

// Exists reports whether the herd has the table.
func (n Name) Exists(r barn.Reader) bool {
	_, exists := r.Get(Prefix + n.key())
	return exists
}

// HasFile reports whether a blob belongs to any version of the table.
func (n Name) HasFile(r barn.Reader, digest string) bool {
	return artifacts.IsReferencedBy(r, digest, n.owner())
}

// Table describes a table and its latest version.
type Table struct {
	Name
	Latest int `json:"latest"`
	// Oldest is the first version that has not expired.
	Oldest int `json:"oldest"`
	// Commit and Updated are the log index and the time of the entry that created the latest version.
	Commit  uint64       `json:"commit"`
	Updated time.Time    `json:"updated"`
	Schema  table.Schema `json:"schema"`
	Size    Size         `json:"size"`
	// Replaced is the last version that has replaced all rows. Compacted is the log index of the last Compaction.
	Replaced  int    `json:"replaced,omitempty"`
	Compacted uint64 `json:"compacted,omitempty"`
	// Layout is set if the table is partitioned. Empty is then a file without rows, if any run has written one.
	Layout *table.Layout `json:"layout,omitempty"`
	Empty  *File         `json:"empty,omitempty"`
	// Definition is set for a view or an external table, which has no Version records. Events holds the latest writes of an
	// external table, oldest first.
	Definition *table.Definition `json:"definition,omitempty"`
	Events     []Event           `json:"events,omitempty"`
}

// Size is the size of a version, including its ancestors.
type Size struct {
	Rows  int64 `json:"rows"`
	Bytes int64 `json:"bytes"`
	Files int   `json:"files"`
}

func (s Size) with(files []File) Size {
	for _, f := range files {
		s.Rows, s.Bytes, s.Files = s.Rows+f.Rows, s.Bytes+f.Bytes, s.Files+1
	}
	return s
}

func (s Size) without(files []File) Size {
	removed := Size{}.with(files)
	return Size{s.Rows - removed.Rows, s.Bytes - removed.Bytes, s.Files - removed.Files}
}

// File is a Parquet file.
type File struct {
	Digest string `json:"digest"`
	Rows   int64  `json:"rows"`
	Bytes  int64  `json:"bytes"`
}

// The values of Version.Operation.
const (
	OpReplace   = "replace"
	OpAppend    = "append"
	OpRestore   = "restore"
	OpOverwrite = "overwrite"
)

// Version is one change of a table. Its record outlives its expiry for as long as a later version descends from it.
type Version struct {
	Number    int       `json:"number"`
	Time      time.Time `json:"time"`
	Operation string    `json:"operation"`
	By        string    `json:"by"`
	Run       string    `json:"run,omitempty"`
	Pipeline  string    `json:"pipeline,omitempty"`
	// Parent is the version whose rows precede Files, or 0.
	Parent int    `json:"parent,omitempty"`
	Files  []File `json:"files,omitempty"`
	// Schema is nil if it equals that of the parent.
	Schema *table.Schema `json:"schema,omitempty"`
	// Commit is the log index of the entry that created the version. Restored is the version whose rows a restore has.
	Commit   uint64 `json:"commit"`
	Restored int    `json:"restored,omitempty"`
	// A version of a partitioned table has these, and neither a parent, files nor a schema. A restore has no Partition.
	Partition string `json:"partition,omitempty"`
	Size      *Size  `json:"size,omitempty"`
}

// Find returns a table, if it exists.
func Find(r barn.Reader, n Name) (Table, bool, error) { return tables.Get(r, n.key()) }

// Read returns a table.
//
// Errors: NotFound.
func Read(r barn.Reader, n Name) (Table, error) {
	t, ok, err := Find(r, n)
	if err == nil && !ok {
		err = table.NotFound(n.Table, "herd "+n.Herd)
	}
	return t, err
}

// List returns the tables of a herd, or of all herds if herd is empty, sorted by herd and name.
func List(r barn.Reader, herd string) ([]Table, error) {
	if herd == "" {
		return tables.List(r, "")
	}
	return tables.List(r, herd+"/")
}

// CheckVersion returns an Invalid error unless a version can be read.
func (t *Table) CheckVersion(number int) error {
	if number >= t.Oldest && number <= t.Latest {
		return nil
	}
	return errs.E(errs.Invalid, "", "table %s has no version %d; it has versions %d to %d", t.Table, number, t.Oldest, t.Latest).
		WithHint("list them with `runink table history %s --herd %s`", t.Table, t.Herd)
}

func (n Name) version(r barn.Reader, number int) (Version, error) {
	v, ok, err := versions.Get(r, n.versionKey(number))
	if err == nil && !ok {
		err = errs.E(errs.Corrupt, "read table "+n.Table, "the record of version %d is missing", number)
	}
	return v, err
}

// Content is what a version holds.
type Content struct {
	Schema table.Schema
	Files  []File // in the order of their rows
	Size   Size
}

// Files returns the files of a version, in the order of their rows. It may omit those that have no row in an interval,
// which may be nil.
func (t *Table) Files(r barn.Reader, number int, within *Interval) ([]File, error) {
	if t.Definition != nil {
		return nil, nil
	}
	if t.Layout != nil {
		return t.partitionFiles(r, number, within)
	}
	content, err := ContentOf(r, t.Name, number)
	return content.Files, err
}

// ContentOf returns the content of a version, which must not have expired, of a table that is not partitioned.
func ContentOf(r barn.Reader, n Name, number int) (c Content, _ error) {
	var chain []Version
	for number != 0 {
		v, err := n.version(r, number)
		if err != nil {
			return c, err
		}
		chain, number = append(chain, v), v.Parent
	}
	for _, v := range slices.Backward(chain) {
		if c.Files = append(c.Files, v.Files...); v.Schema != nil {
			c.Schema = *v.Schema
		}
	}
	c.Size = Size{}.with(c.Files)
	return c, nil
}

// Marks returns the PII columns of a table's latest version, and those of the given version if it exists.
func Marks(r barn.Reader, n Name, number int) ([]plan.Field, error) {
	t, exists, err := Find(r, n)
	if !exists || t.CheckVersion(number) != nil {
		return t.Schema.Marks(), err
	}
	schema, err := t.SchemaOf(r, number)
	return append(t.Schema.Marks(), schema.Marks()...), err
}

// SchemaOf returns the schema of a version.
//
// Errors: as for CheckVersion.
func (t *Table) SchemaOf(r barn.Reader, number int) (table.Schema, error) {
	if err := t.CheckVersion(number); err != nil || number == t.Latest || t.Layout != nil {
		return t.Schema, err
	}
	content, err := ContentOf(r, t.Name, number)
	return content.Schema, err
}

// Entry is a Version with what it inherits.
type Entry struct {
	Version
	Schema table.Schema
	Size   Size
}

// History returns all records of a table's versions, oldest first. That includes the expired ancestors of later versions.
func (t *Table) History(r barn.Reader) ([]Entry, error) {
	all, err := versions.List(r, t.key()+"/")
	history, byNumber := make([]Entry, len(all)), map[int]Entry{}
	for i, v := range all {
		parent := byNumber[v.Parent]
		history[i] = Entry{Version: v, Schema: parent.Schema, Size: parent.Size.with(v.Files)}
		if v.Schema != nil {
			history[i].Schema = *v.Schema
		}
		if t.Layout != nil {
			history[i].Schema, history[i].Size = t.Schema, *v.Size
		}
		byNumber[v.Number] = history[i]
	}
	return history, err
}

// HerdInUse returns the reasons why a herd cannot be deleted.
func HerdInUse(tx *barn.Tx, herd string) (reasons []string) {
	for name := range barn.Names(tx, Prefix+herd+"/") {
		reasons = append(reasons, "it has the table "+name)
	}
	return reasons
}
