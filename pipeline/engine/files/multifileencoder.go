package files

import (
	"archive/tar"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// A sink whose URI references columns, such as file://out/{country}.csv, writes one file per distinct value. Its
// output is a single tar archive, which a local run unpacks (MultiFileSink) and a cluster stores as it is. A file may be
// spread over several archive entries with the same name, which are concatenated in order.

// maxName is the maximum length of a file or directory name in bytes (NAME_MAX on Linux).
const maxName = 255

// multiFileEncoder is the encoder of a sink that writes one file per value.
type multiFileEncoder struct {
	Encoder
	json        *records.Writer
	inFileName  []bool // by column: whether the column appears in the file names
	stored      []int  // the columns stored in the files; nil means all
	compression string
	// template is the file path, split so that literal text and column names alternate.
	template []string
	// onDisk means that the files are on a disk or a share, which limits the length of a name.
	onDisk bool
	// scratch holds the sorted records of a sink with many files.
	scratch scratch.Space
}

func newMultiFileEncoder(b *planner.Block, enc Encoder, params map[string]string, space scratch.Space) (Encoder, error) {
	name, err := fileNameTemplate(b.Block, params)
	if err != nil {
		return nil, err
	}
	onDisk := b.Connector == nil || plan.Scheme(b.URI) == "smb"
	m := &multiFileEncoder{
		Encoder: enc, json: records.NewWriter(b.Fields), compression: b.FileOptions().Compression, template: name, onDisk: onDisk,
		scratch: cmp.Or(space, scratch.Memory()),
	}
	for i, f := range b.Fields {
		m.inFileName = append(m.inFileName, slices.Contains(b.Files, f.Name))
		if b.OmitsPartitionColumns() && !slices.Contains(b.PartitionColumns(), f.Name) {
			m.stored = append(m.stored, i)
		}
	}
	return m, nil
}

// fileNameTemplate splits the path of a multi-file sink at its column references. Braces in a parameter's value are
// not treated as column references. For a connector, the path is the URI without its scheme.
func fileNameTemplate(b *plan.Block, params map[string]string) ([]string, error) {
	const mark = "\x00" // no path can contain it
	marked := b.URI
	for _, column := range b.Files {
		before, after, ok := strings.Cut(marked, "{"+column+"}")
		if !ok {
			return nil, errs.E(errs.Invalid, "build file names", "%q does not contain {%s}", b.URI, column)
		}
		marked = before + mark + column + mark + after
	}
	uri, err := template.URI(marked, params)
	if err != nil {
		return nil, err
	}
	return strings.Split(withoutScheme(uri), mark), nil
}

func withoutScheme(uri string) string {
	if _, path, ok := strings.Cut(uri, "://"); ok {
		return path
	}
	return uri
}

// multiFilePattern returns the path of a multi-file sink's files, with * in place of each column value.
func multiFilePattern(b *plan.Block, dir string, params map[string]string) (string, error) {
	name, err := fileNameTemplate(b, params)
	if err != nil {
		return "", err
	}
	for i := 1; i < len(name); i += 2 {
		name[i] = "*"
	}
	path := filepath.FromSlash(strings.Join(name, ""))
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	return path, nil
}

// fileRows holds the rows of a batch that go to one file.
type fileRows struct {
	name string
	rows []int32
}

// rowsByFile groups the rows of a batch by their file, in the order of the files' first rows. It formats a name only
// once for equal values.
func (m *multiFileEncoder) rowsByFile(b *vector.Batch, reject func(row int, err error)) (all []*fileRows) {
	var (
		named vector.Batch // has only the columns in the name
		keys  []*vector.Vector
	)
	named.ResetFrom(b, len(b.Cols))
	for i, isInName := range m.inFileName {
		if isInName {
			named.Cols[i], keys = b.Cols[i], append(keys, b.Cols[i])
		}
	}
	byHash, byName := map[uint64]*fileRows{}, map[string]*fileRows{}
	for row, hash := range vector.Hash(nil, keys, b.Len) {
		file := byHash[hash]
		if file == nil || !haveSameKeys(keys, row, int(file.rows[0])) {
			name, err := m.nameOf(&named, row)
			if err != nil {
				reject(row, err)
				continue
			}
			if file = byName[name]; file == nil {
				file = &fileRows{name: name}
				byName[name], all = file, append(all, file)
			}
			byHash[hash] = file
		}
		file.rows = append(file.rows, int32(row))
	}
	return all
}

func haveSameKeys(keys []*vector.Vector, a, b int) bool {
	for _, v := range keys {
		if !vector.Same(v, a, v, b) {
			return false
		}
	}
	return true
}

// nameOf returns the name of a row's file.
func (m *multiFileEncoder) nameOf(b *vector.Batch, row int) (string, error) {
	text, err := m.json.AppendJSON(nil, b, row)
	if err != nil {
		return "", err
	}
	values := make([][]byte, len(m.template))
	line := jsonl.NewScanner(nil)
	line.Reset(text, 0, nil)
	line.NextLine()
	for line.NextKey() {
		value := line.Raw()
		for i := 1; i < len(m.template); i += 2 {
			if m.template[i] == string(line.Key()) {
				values[i] = value
			}
		}
	}
	if _, err := line.EndLine(); err != nil {
		return "", err
	}
	return m.fileName(values)
}

// fileName returns the file name for the given JSON-encoded column values.
func (m *multiFileEncoder) fileName(values [][]byte) (string, error) {
	var b strings.Builder
	for i, part := range m.template {
		if i%2 == 0 {
			b.WriteString(part)
			continue
		}
		value, null := string(values[i]), len(values[i]) == 0
		if strings.HasPrefix(value, `"`) {
			if err := json.Unmarshal(values[i], &value); err != nil {
				return "", err
			}
		}
		hive := plan.IsPartitionDir(m.template[i-1], m.template[i+1])
		switch {
		case hive && m.stored != nil && (strings.EqualFold(value, "null") || value == plan.NoPartition):
			fmt.Fprintf(&b, "%%%02X%s", value[0], value[1:]) // Readers interpret these strings as null unless they are escaped.
		case value != "", hive && !null && m.stored != nil: // the file omits the column, so only the name distinguishes "" from null
			escaped := escapeName(value, hive, b.Len() == 0 || strings.HasSuffix(b.String(), "/"))
			if !m.onDisk {
				escaped = notInXML.Replace(escaped)
			}
			b.WriteString(escaped)
		case hive:
			b.WriteString(plan.NoPartition)
		default:
			return "", &sdk.RowError{Field: part, Err: errors.New("an empty or null value cannot be used in a file name")}
		}
		name := b.String()[strings.LastIndexByte(b.String(), '/')+1:]
		rest, _, _ := strings.Cut(m.template[i+1], "/")
		if m.onDisk && len(name)+len(rest) > maxName {
			return "", &sdk.RowError{Field: part, Err: fmt.Errorf("the value is too long for a file name (at most %d bytes)", maxName)}
		}
	}
	return b.String(), nil
}

// notInXML escapes the characters that an object store's listing cannot return, other than control characters.
var notInXML = strings.NewReplacer("\uFFFE", "%EF%BF%BE", "\uFFFF", "%EF%BF%BF")

// escapeName percent-encodes a value so that it forms a single path element that is not hidden. A trailing dot or
// space is escaped too, because Windows strips it from a directory name and would merge two values into one
// directory.
//
// hive means that the value is part of a NAME=VALUE directory. Other programs expect such values to be escaped in
// the same way as by Hive's FileUtils. startsName means that the value is at the start of a path element.
func escapeName(value string, hive, startsName bool) string {
	special := `/\%:*?"<>|`
	if hive {
		special += `#'=[]^{`
	}
	var b strings.Builder
	for i := range len(value) {
		last := i == len(value)-1
		switch c := value[i]; {
		case c < ' ', c == 0x7f, strings.IndexByte(special, c) >= 0, c == '_' && i == 0 && startsName, c == '.' && (i == 0 || last), c == ' ' && last:
			fmt.Fprintf(&b, "%%%02X", c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// header returns nil, because each file gets its own header.
func (m *multiFileEncoder) header() []byte { return nil }

// Encode appends one piece (see cutPiece) for each file. It keeps no state, because the archive may be written by
// another process.
func (m *multiFileEncoder) Encode(dst []byte, b *vector.Batch, reject func(row int, err error)) []byte {
	files := m.rowsByFile(b, reject)
	if m.stored != nil {
		all := b
		b = new(vector.Batch)
		b.ResetFrom(all, len(m.stored))
		for i, column := range m.stored {
			b.Cols[i] = all.Cols[column]
		}
	}
	var part vector.Batch
	for _, file := range files {
		part.Pick(b, file.rows, nil)
		dst = appendPrefixed(dst, []byte(file.name))
		at := len(dst) + 4
		dst = m.Encoder.Encode(append(dst, 0, 0, 0, 0), &part, func(i int, err error) { reject(int(file.rows[i]), err) })
		binary.LittleEndian.PutUint32(dst[at-4:], uint32(len(dst)-at))
	}
	return dst
}

func (m *multiFileEncoder) fileWriter(w io.Writer) (io.WriteCloser, error) {
	return &archiveWriter{tar: tar.NewWriter(w), enc: m, byName: map[string]*outFile{}}, nil
}

// open starts one of the files by writing its header.
func (m *multiFileEncoder) open(w io.Writer) (io.WriteCloser, error) {
	if _, err := w.Write(m.Encoder.header()); err != nil {
		return nil, err
	}
	if file, err := m.Encoder.fileWriter(w); file != nil || err != nil {
		return file, err
	}
	return &writerChain{Writer: w}, nil
}
