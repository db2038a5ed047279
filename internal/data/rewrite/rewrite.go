// Package rewrite copies a part of a run's output, masking its PII columns or omitting the rows of given data
// subjects. The copy is made by a separate process of the built-in engine, for the reasons given in package
// firstrows. Package pipeline/rewriter implements the engine's side.
//
// Masked copies are generated on each request and never stored, so there is no second copy to clean up when a
// subject's data is erased.
package rewrite

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Command is the engine argument that selects this mode. The engine reads a JSON Request from standard input and the
// part from descriptor 3. It writes the copy to standard output and the Result to standard error.
const Command = "rewrite"

// Request describes a part and the changes to make in its copy.
type Request struct {
	Sink   plan.Block // with the URI that the run used
	Fields []plan.Field
	// State is true if the input is not an output part but the concatenated state segments of a slice. Each segment
	// describes its own columns. The engine searches for Subjects in Columns or, if Columns is empty, in the PII
	// columns.
	State bool
	// Sizes is set if the input consists of several columnar files, which become one.
	Sizes []int64

	// Mask replaces each value in a PII column with its masked form. Nulls are kept.
	Mask bool
	// KeepTypes makes Mask replace the values of a column with nulls, unless it holds plain text. Such a column would
	// otherwise become text. It applies only to the nullable columns of a columnar format.
	KeepTypes bool
	// MaskKey is the herd's key for the tokenize mask. Without it, such values are redacted.
	MaskKey []byte
	// A row is omitted if a PII column or one of Columns has one of Subjects: as its value, as a part of a nested value,
	// or as a word in text.
	Subjects pii.Subjects
	Columns  []string
	// Quotes lists the columns that contain the text of an entire rejected row. They are searched too.
	Quotes []string
	// MaxRows, if positive, is the maximum number of rows to copy.
	MaxRows int64
}

// Result counts the rows of a part.
type Result struct {
	Kept, Dropped int64
	ByWords       int64 // how many of the dropped rows matched in Request.Quotes
	Similar       int64 // how many of the kept rows have a subject only as pii.InName
	// Steps holds the results by block if Request.State is set.
	Steps map[string]StateCounts
}

// StateCounts counts the subjects' data in a step's state.
type StateCounts struct {
	Dropped int64 // keys and rows removed
	Cleared int64 // values of a subject that were removed, redacted or set to null in state that belongs to other keys
	Former  int64 // superseded records, which the copy omits
	Left    int64 // values of a subject that were found but could not be removed, and remain in the copy
}

// Plus returns the sum of a and b.
func (a StateCounts) Plus(b StateCounts) StateCounts {
	return StateCounts{a.Dropped + b.Dropped, a.Cleared + b.Cleared, a.Former + b.Former, a.Left + b.Left}
}

// Changed reports whether any data about the subjects was removed from the copy.
func (r *Result) Changed() bool {
	n := r.Dropped
	for _, s := range r.Steps {
		n += s.Dropped + s.Cleared + s.Former
	}
	return n > 0
}

// NewRequest returns a request that copies a sink's part unchanged. uri is the sink's URI with the run's parameters
// substituted.
func NewRequest(p *plan.Plan, sink *plan.Block, uri string) Request {
	schema, _ := p.SchemaOf(sink)
	req := Request{Sink: *sink, Fields: schema.Fields}
	req.Sink.URI = uri
	return req
}

// Run starts an engine process that writes the copy to out. Unchanged rows keep their exact bytes in text formats,
// and their values in other formats. The output is deterministic. After an error, the caller must discard what was
// written.
func Run(ctx context.Context, engine string, part *os.File, req Request, out io.Writer) (res Result, err error) {
	op := "rewrite output " + req.Sink.Name
	if req.State {
		op = "rewrite state"
	}
	if engine == "" {
		return res, errs.E(errs.Unimplemented, op, "no engine is installed on this control node").WithHint("install runink-engine-net in the same directory as runink")
	}
	text, err := json.Marshal(req)
	if err != nil {
		return res, errs.Wrap(op, err)
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, engine, Command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = bytes.NewReader(text), out, &stderr, []*os.File{part}
	cmd.Env = []string{"GOMAXPROCS=1", "GOMEMLIMIT=128MiB"}
	if err := cmd.Run(); ctx.Err() != nil {
		return res, context.Cause(ctx)
	} else if err != nil {
		line, _, _ := strings.Cut(stderr.String(), "\n")
		return res, errs.E(errs.Internal, op, "%w: %s", err, line)
	}
	return res, errs.Wrap(op, json.Unmarshal(stderr.Bytes(), &res))
}

// Serve handles a request inside the engine process. It drops privileges before it calls rewrite to read the part.
func Serve(rewrite func(Request, *io.SectionReader, io.Writer) (Result, error)) error {
	var req Request
	part := os.NewFile(3, "part")
	info, err := part.Stat()
	if err := errors.Join(err, json.NewDecoder(os.Stdin).Decode(&req), firstrows.Confine()); err != nil {
		return err
	}
	res, err := rewrite(req, io.NewSectionReader(part, 0, info.Size()), os.Stdout)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stderr).Encode(res)
}
