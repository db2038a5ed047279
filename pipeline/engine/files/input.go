package files

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// InputConfig describes one source block of a slice, and the resources for reading it.
type InputConfig struct {
	Slice  *planner.Slice
	Block  *planner.Block
	Source Source
	// Format defines the block's format. It is nil for CSV and JSON lines, and if the binary lacks the format.
	Format *format.Def
	// CopyTo is the sink that writes the block's rows unchanged and in the same format. It may be nil.
	CopyTo *plan.Block

	Env     operator.Env
	Workers int
	Scratch scratch.Space // buffers pipes and remote files; nil means memory

	// Note is called once for anything unusual that is detected in a file, except for the notes in ShownWarnings. It may be nil.
	Note          func(source, what string)
	ShownWarnings []string
	// Forward is set in a task. It receives the notes in place of Note, for the coordinator's ReportNotes.
	Forward func(FileNotes)

	// Names and Layouts record each file that is opened. All inputs of a slice share them.
	Names   *NameTable
	Layouts *LayoutTable
	// Footers is shared by the tasks of one process. It may be nil.
	Footers *FooterCache
}

// Input cuts the files of one source block into chunks. A bounded source is read with Read, and an unbounded one with
// OpenFile or NewFeed. Only one of those readers may be in use at a time.
type Input struct {
	InputConfig
	spec          *format.Source
	openText      textOpener // nil if columnar is set
	columnar      format.Columnar
	partsPerChunk PartsPerChunk
	partsReturned int                         // by the current reader
	excludes      []func(*vector.Bounds) bool // by element of Block.Pushed
	reread        Rereader
	store         int // reread's number among the slice's record stores; 0 if no downstream block rejects rows
	// buffers holds idle chunk buffers. The files share one pool, because the runtime keeps every pool that was used,
	// and the reader that contains it, for two garbage collections.
	buffers sync.Pool

	mu       sync.Mutex
	reported []string // the notes passed to Note
	snapshot string   // see Snapshot
}

// NewInput sets up the decoding of a source. It opens no file.
func NewInput(cfg InputConfig) (*Input, error) {
	b, f := cfg.Block, cfg.Format
	in := &Input{InputConfig: cfg, spec: format.SourceOf(cfg.Slice.Plan, b.Block)}
	if f != nil && f.Columns != nil {
		in.columnar, in.reread.maxCursors = f.Columns, cfg.Workers
		return in, nil
	}
	schema, err := records.NewSchema(b.Fields, b.Use, true)
	if err != nil {
		return nil, err
	}
	lines := &textSource[*jsonl.Table]{spec: in.spec, format: jsonl.Format(), decoder: schema.JSON}
	switch {
	case b.Format == csv.Def.Name:
		s := &textSource[*csv.Table]{spec: in.spec, format: csv.Format(), decoder: schema.CSV}
		if cfg.CopyTo != nil {
			s.verbatim = func(t *csv.Table) VerbatimMatcher { return t.VerbatimMatcher(Separator(cfg.CopyTo)) }
		}
		in.openText = s.open
		return in, nil
	case b.Format == jsonl.Def.Name && cfg.CopyTo != nil:
		lines.verbatim = func(t *jsonl.Table) VerbatimMatcher { return t.VerbatimMatcher() }
	case b.Format == jsonl.Def.Name:
	case f != nil && f.Lines != nil && f.Lines.Read != nil:
		lines.format = jsonl.From(f.Lines)
	default:
		return nil, errs.E(errs.Unimplemented, "read source", "this binary does not support format %q", b.Format)
	}
	in.openText = lines.open
	return in, nil
}

// IsColumnar reports whether the source has a columnar format.
func (in *Input) IsColumnar() bool { return in.columnar != nil }

// KeepRecords keeps the records of a columnar source readable until Close, in case a later stage or slice rejects a
// row. register must return the Rereader's store number, which is recorded in the rows' origins.
func (in *Input) KeepRecords(register func(*Rereader) int) { in.store = register(&in.reread) }

// Close closes the files that were kept open for rejected rows.
func (in *Input) Close() error { return in.reread.close() }

// maxNotes limits the notes about a source, because each file may have a different one.
const maxNotes = 100

// FileNotes holds notes about one file of a source. File is empty if the source has only one file.
type FileNotes struct {
	Source, File string
	Notes        []string
}

func (in *Input) reportNotes(split Split, notes []string) {
	in.ReportNotes(FileNotes{in.Block.Name, split.DisplayName, notes})
}

// ReportNotes reports each note about a source only once, however many files and tasks it applies to.
func (in *Input) ReportNotes(n FileNotes) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.reported) >= maxNotes {
		return
	}
	notes := slicesx.Without(n.Notes, func(note string) bool {
		return slices.Contains(in.reported, note) || slices.Contains(in.ShownWarnings, note)
	})
	notes = notes[:min(len(notes), maxNotes-len(in.reported))]
	if len(notes) == 0 || in.Note == nil {
		return
	}
	in.reported = append(in.reported, notes...)
	if in.Forward != nil {
		in.Forward(FileNotes{n.Source, n.File, notes})
		return
	}
	msg := strings.Join(notes, "; ")
	if n.File != "" {
		msg = n.File + ": " + msg
	}
	if len(in.reported) >= maxNotes {
		msg += "; further notes about this source are not shown"
	}
	in.Note(in.Block.Name, msg)
}

// Chunk is a range of a source that one worker decodes. Either Text or Columns is set.
type Chunk struct {
	// Base is the offset of the first byte of Data, or of the first row of the columnar file.
	Base int64

	Text *TextReader
	Data *[]byte
	// Padding is the number of bytes at the end of Data that are not records. A stream needs them for its checksums.
	Padding int
	cursor  lineCursor

	Columns *ColumnReader
	Parts   []format.ColumnPart
	// Skipped lists the row groups before Parts that were not read.
	Skipped []Skipped

	owner, previous *openedSplit // set by SourceReader
}

// Records returns Data without its Padding.
func (c *Chunk) Records() []byte { return (*c.Data)[:max(len(*c.Data)-c.Padding, 0)] }

// Skipped is a row group that was not read, because the step By would have dropped its rows.
type Skipped struct {
	Rows int64
	By   *planner.Block
}

// Discard frees the chunk's data, which must not be used afterwards.
func (c *Chunk) Discard() {
	if c.Text != nil {
		c.Text.chunks.put(c.Data)
	}
	for _, part := range c.Parts {
		part.Close()
	}
}

// Release tells the chunk's SourceReader that the chunk has been processed. Releasing the last chunk of a split
// closes the split.
func (c *Chunk) Release() error {
	if c.previous == nil {
		return c.owner.release()
	}
	return errors.Join(c.previous.release(), c.owner.release())
}
