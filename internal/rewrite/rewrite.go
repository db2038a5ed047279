// Package rewrite copies a part of a run's output with masks, or without the rows of some subjects. A process of the
// stock engine does the work, for the reasons given in package firstrows. Package pipeline/rewriter is its side.
//
// A masked copy is made each time it is asked for, so forgetting has no second copy to look after.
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

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/firstrows"
	"github.com/runink/runink/internal/plan"
)

// Command is the engine's argument. Standard input is a Request as JSON, and descriptor 3 is the part. The copy goes to
// standard output, and the Result to standard error.
const Command = "rewrite"

// Request describes a part, and what is to differ in its copy.
type Request struct {
	Sink   plan.Block // with the URI that the run used
	Fields []plan.Field
	// State says that the part is no output, but the segments of a slice one after another. They name their own columns.
	// Subjects are looked for in Columns, or in the pii columns if there are none.
	State bool

	// Mask replaces each value of a pii column by the text of its mask. Nulls stay.
	Mask bool
	// MaskKey is the herd's key of the mask tokenize, which redacts without one.
	MaskKey []byte
	// Subjects are values of pii.Subject. A row is left out if a pii column or one of Columns has such a value.
	Subjects []string
	Columns  []string
	// Words are in lower case. A row is also left out if one of the columns Quotes has such a word.
	Words, Quotes []string
	// MaxRows ends the copy after so many rows, if it is above 0.
	MaxRows int64
}

// Result counts the rows of a part.
type Result struct {
	Kept, Dropped int64
	ByWords       int64 // of the dropped ones
	// Steps is the result of a request with State, by block.
	Steps map[string]InState
}

// InState counts what the state of a step has of the subjects.
type InState struct {
	Dropped int64 // keys and rows
	Cleared int64 // values in the groups of other keys
	Former  int64 // records that later ones have replaced; the copy lacks them
	Left    int64 // values that the copy still has
}

// Plus adds two counts.
func (a InState) Plus(b InState) InState {
	return InState{a.Dropped + b.Dropped, a.Cleared + b.Cleared, a.Former + b.Former, a.Left + b.Left}
}

// Changed reports whether the copy lacks something of the subjects.
func (r *Result) Changed() bool {
	n := r.Dropped
	for _, s := range r.Steps {
		n += s.Dropped + s.Cleared + s.Former
	}
	return n > 0
}

// Of returns the request that copies a part of a sink as it is. uri is the sink's, with the run's parameters.
func Of(p *plan.Plan, sink *plan.Block, uri string) Request {
	schema, _ := p.SchemaOf(sink)
	req := Request{Sink: *sink, Fields: schema.Fields}
	req.Sink.URI = uri
	return req
}

// Run has an engine write the copy to out. Rows of text formats that do not change keep their bytes, and those of other
// formats their values. The same request gives the same bytes. After an error, what was written is of no use.
func Run(ctx context.Context, engine string, part *os.File, req Request, out io.Writer) (res Result, err error) {
	op := "rewrite output " + req.Sink.Name
	if req.State {
		op = "rewrite state"
	}
	if engine == "" {
		return res, errs.E(errs.Unimplemented, op, "this control node has no engine").WithHint("install runink-engine-net beside runink")
	}
	text, err := json.Marshal(req)
	if err != nil {
		return res, errs.Wrap(op, err)
	}
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, engine, Command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = bytes.NewReader(text), out, &said, []*os.File{part}
	cmd.Env = []string{"GOMAXPROCS=1", "GOMEMLIMIT=128MiB"}
	if err := cmd.Run(); ctx.Err() != nil {
		return res, context.Cause(ctx)
	} else if err != nil {
		line, _, _ := strings.Cut(said.String(), "\n")
		return res, errs.E(errs.Internal, op, "%w: %s", err, line)
	}
	return res, errs.Wrap(op, json.Unmarshal(said.Bytes(), &res))
}

// Answer is the engine's side. It gives up its privileges before rewrite reads the part.
func Answer(rewrite func(Request, *io.SectionReader, io.Writer) (Result, error)) error {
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
