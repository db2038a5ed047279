package engine

import (
	"archive/tar"
	"bytes"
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
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// A sink whose URI names columns, such as file://out/{country}.csv, writes a file for each value.
// What it writes is one tar archive: a local run makes files of it (manySink), a cluster keeps it.
// A file can be in it in several pieces, which have the same name and belong together in their order.

const (
	// maxFiles bounds how many files a sink makes. They are all open until the last one is complete.
	maxFiles = 1000
	// heldFiles is how many bytes of them wait in memory, so that small files are one piece.
	heldFiles = 8 << 20
	// maxName is the most bytes in the name of a file or folder, NAME_MAX of Linux.
	maxName = 255
)

// manyFiles is an encoder of records for many files.
type manyFiles struct {
	encoder
	json        *records.Writer
	naming      []bool // by column: whether it names the files
	stored      []int  // the columns that the files have; nil: all
	compression string
	// name is the path of a file in pieces: every second one is a column.
	name []string
	// onDisk: the files are on a disk or a share, where a name has a limit.
	onDisk bool
}

func newManyFiles(env *Env, b *block, enc encoder) (encoder, error) {
	name, err := fileName(b.Block.Block, env.text)
	if err != nil {
		return nil, err
	}
	onDisk := b.Outside == nil || plan.Scheme(b.URI) == "smb"
	m := &manyFiles{encoder: enc, json: records.NewWriter(b.Fields), compression: b.How().Compression, name: name, onDisk: onDisk}
	for i, f := range b.Fields {
		m.naming = append(m.naming, slices.Contains(b.Files, f.Name))
		if b.OmitsPartitionColumns() && !slices.Contains(b.PartitionColumns(), f.Name) {
			m.stored = append(m.stored, i)
		}
	}
	return m, nil
}

// fileName cuts the path of such a sink at its columns. A parameter's value names no column. For a connector the path is
// the URI without its scheme.
func fileName(b *plan.Block, text map[string]string) ([]string, error) {
	rest := withoutScheme(b.URI)
	var out []string
	for _, column := range b.Files {
		before, after, ok := strings.Cut(rest, "{"+column+"}")
		if !ok {
			return nil, errs.E(errs.Invalid, "name files", "%q has no {%s}", b.URI, column)
		}
		out, rest = append(out, before, column), after
	}
	out = append(out, rest)
	for i := 0; i < len(out); i += 2 {
		var err error
		if out[i], err = expand(out[i], text); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func withoutScheme(uri string) string {
	if _, path, ok := strings.Cut(uri, "://"); ok {
		return path
	}
	return uri
}

// manyPath is the path of such a sink's files, with * for their values.
func manyPath(b *plan.Block, dir string, text map[string]string) (string, error) {
	name, err := fileName(b, text)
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

// namer finds the files of rows. One worker uses it.
type namer struct {
	many   *manyFiles
	lines  *jsonl.Scanner
	values [][]byte // by place in manyFiles.name
	key    []byte
	known  map[string]string // by key
}

func newNamer(m *manyFiles) *namer {
	return &namer{many: m, lines: jsonl.NewScanner(nil), values: make([][]byte, len(m.name)), known: map[string]string{}}
}

// of returns the name of a row's file. row is the row as a line of JSON.
func (n *namer) of(row []byte) (string, error) {
	clear(n.values)
	n.lines.Reset(row, 0, nil)
	n.lines.NextLine()
	for n.lines.NextKey() {
		value := n.lines.Raw()
		for i := 1; i < len(n.many.name); i += 2 {
			if n.many.name[i] == string(n.lines.Key()) {
				n.values[i] = value
			}
		}
	}
	if _, err := n.lines.EndLine(); err != nil {
		return "", err
	}
	n.key = n.key[:0]
	for i := 1; i < len(n.values); i += 2 {
		n.key = append(append(n.key, n.values[i]...), '\n')
	}
	if name, ok := n.known[string(n.key)]; ok {
		return name, nil
	}
	name, err := n.many.file(n.values)
	if err == nil {
		n.known[string(n.key)] = name
	}
	return name, err
}

// file returns the name of the file for these values, each as JSON.
func (m *manyFiles) file(values [][]byte) (string, error) {
	var b strings.Builder
	for i, part := range m.name {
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
		hive := plan.IsPartitionFolder(m.name[i-1], m.name[i+1])
		switch {
		case hive && m.stored != nil && (strings.EqualFold(value, "null") || value == plan.NoPartition):
			fmt.Fprintf(&b, "%%%02X%s", value[0], value[1:]) // Readers take these texts for null, unless they are escaped.
		case value != "", hive && !null && m.stored != nil: // without the column in the file, only the name tells "" from null
			b.WriteString(escapeName(value, hive, b.Len() == 0 || strings.HasSuffix(b.String(), "/")))
		case hive:
			b.WriteString(plan.NoPartition)
		default:
			return "", &sdk.RowError{Field: part, Err: errors.New("no value that could name the file")}
		}
		name := b.String()[strings.LastIndexByte(b.String(), '/')+1:]
		rest, _, _ := strings.Cut(m.name[i+1], "/")
		if m.onDisk && len(name)+len(rest) > maxName {
			return "", &sdk.RowError{Field: part, Err: fmt.Errorf("too long to name a file: a name has at most %d bytes", maxName)}
		}
	}
	return b.String(), nil
}

// escapeName writes a value so that it is one part of a path and not hidden: what cannot stand in it
// is % and its code. Windows drops a dot or space at the end of a folder's name, and would make one folder of two values.
// hive: it is the value of a folder NAME=VALUE, which other programs look for as Hive's FileUtils writes it. first: it begins the name.
func escapeName(value string, hive, first bool) string {
	special := `/\%:*?"<>|`
	if hive {
		special += `#'=[]^{`
	}
	var b strings.Builder
	for i := range len(value) {
		last := i == len(value)-1
		switch c := value[i]; {
		case c < ' ', c == 0x7f, strings.IndexByte(special, c) >= 0, c == '_' && i == 0 && first, c == '.' && (i == 0 || last), c == ' ' && last:
			fmt.Fprintf(&b, "%%%02X", c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// header is nil: each file has one of its own.
func (m *manyFiles) header() []byte { return nil }

// encode appends, for each file, the length of its name, the name, the length of the records, and these.
func (m *manyFiles) encode(dst []byte, b *vector.Batch, refuse func(row int, err error)) []byte {
	var (
		order []string
		rows  = map[string][]int32{}
		names = newNamer(m)
		row   []byte
		part  vector.Batch
		keys  vector.Batch
	)
	keys.Like(b, len(b.Cols))
	for i, names := range m.naming {
		if names {
			keys.Cols[i] = b.Cols[i]
		}
	}
	if m.stored != nil {
		all := b
		b = new(vector.Batch)
		b.Like(all, len(m.stored))
		for i, column := range m.stored {
			b.Cols[i] = all.Cols[column]
		}
	}
	for i := range b.Len {
		var name string
		var err error
		if row, err = m.json.AppendJSON(row[:0], &keys, i); err == nil {
			name, err = names.of(row)
		}
		if err != nil {
			refuse(i, err)
			continue
		}
		if rows[name] == nil {
			order = append(order, name)
		}
		rows[name] = append(rows[name], int32(i))
	}
	for _, name := range order {
		part.Pick(b, rows[name], nil)
		dst = append(binary.LittleEndian.AppendUint32(dst, uint32(len(name))), name...)
		at := len(dst) + 4
		dst = m.encoder.encode(append(dst, 0, 0, 0, 0), &part, func(i int, err error) { refuse(int(rows[name][i]), err) })
		binary.LittleEndian.PutUint32(dst[at-4:], uint32(len(dst)-at))
	}
	return dst
}

func (m *manyFiles) pack(w io.Writer) (io.WriteCloser, error) {
	return &filesWriter{tar: tar.NewWriter(w), many: m, of: map[string]*outFile{}}, nil
}

// outFile is a file that grows.
type outFile struct {
	name    string
	records bytes.Buffer   // that wait in memory
	file    io.WriteCloser // takes records and writes to text; nil before the first were taken
	text    bytes.Buffer   // what is not in the archive yet
}

// filesWriter makes the archive.
type filesWriter struct {
	tar   *tar.Writer
	many  *manyFiles
	of    map[string]*outFile
	order []*outFile
	held  int // bytes of records that wait
}

// Write implements io.Writer. It takes what Encode made.
func (f *filesWriter) Write(data []byte) (int, error) {
	take := func(b []byte) (piece, rest []byte) {
		n := binary.LittleEndian.Uint32(b)
		return b[4 : 4+n], b[4+n:]
	}
	for b := data; len(b) > 0; {
		var name, records []byte
		name, b = take(b)
		records, b = take(b)
		o := f.of[string(name)]
		if o == nil {
			if len(f.order) == maxFiles {
				return 0, errs.E(errs.Exhausted, "write files", "there are more than %d", maxFiles).
					WithHint("name the files by columns with fewer values")
			}
			o = &outFile{name: string(name)}
			f.of[o.name] = o
			f.order = append(f.order, o)
		}
		o.records.Write(records)
		if f.held += len(records); f.held >= heldFiles {
			if err := f.relieve(); err != nil {
				return 0, err
			}
		}
	}
	return len(data), nil
}

// relieve archives what waits of the files that hold most, until half is left. So large files are
// written in large pieces, however many small ones there are.
func (f *filesWriter) relieve() error {
	most := slices.Clone(f.order)
	slices.SortStableFunc(most, func(a, b *outFile) int { return b.records.Len() - a.records.Len() })
	for _, o := range most {
		if f.held <= heldFiles/2 {
			break
		}
		if err := f.archive(o, false); err != nil {
			return err
		}
	}
	return nil
}

// archive writes the records of a file that wait, and its end after the last of them.
func (f *filesWriter) archive(o *outFile, last bool) error {
	if o.file == nil {
		var err error
		if o.file, err = f.many.open(&o.text); err != nil {
			return err
		}
	}
	f.held -= o.records.Len()
	if _, err := o.records.WriteTo(o.file); err != nil {
		return err
	}
	o.records = bytes.Buffer{}
	if c, ok := o.file.(*columnPacker); ok && !last {
		if err := c.Flush(); err != nil {
			return err
		}
	} else if last {
		if err := o.file.Close(); err != nil {
			return err
		}
	}
	text, err := f.many.compressed(o.text.Bytes())
	o.text = bytes.Buffer{}
	if err != nil || len(text) == 0 {
		return err
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimPrefix(o.name, "/"), Size: int64(len(text)), Mode: 0o644, Format: tar.FormatPAX}
	if err := f.tar.WriteHeader(h); err != nil {
		return errs.E(errs.Invalid, "write files", "%s: %w", o.name, err)
	}
	_, err = f.tar.Write(text)
	return err
}

// Close implements io.Closer.
func (f *filesWriter) Close() error {
	for _, o := range f.order {
		if err := f.archive(o, true); err != nil {
			return err
		}
	}
	return f.tar.Close()
}

// open begins one of the files.
func (m *manyFiles) open(w io.Writer) (io.WriteCloser, error) {
	if _, err := w.Write(m.encoder.header()); err != nil {
		return nil, err
	}
	if file, err := m.encoder.pack(w); file != nil || err != nil {
		return file, err
	}
	return &packer{Writer: w}, nil
}

// compressed returns a piece of a file as it is archived. Pieces of gzip and zstd can stand one after
// the other.
func (m *manyFiles) compressed(piece []byte) ([]byte, error) {
	if m.compression == "" || len(piece) == 0 {
		return piece, nil
	}
	var b bytes.Buffer
	w, err := Compress(m.compression, &b)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(piece); err != nil {
		return nil, err
	}
	err = w.Close()
	return b.Bytes(), err
}
