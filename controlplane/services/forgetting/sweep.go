package forgetting

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/rewrite"
)

// sweep is one call of Forget.
type sweep struct {
	*server
	*subject
	dry    bool
	send   func(*v1.ForgetResponse) error
	record *v1.Forgetting
	whole  bool // every run was over and could be read
}

// copier writes a part without the subject's rows. The same part gives the same copy.
type copier func(part *os.File, out io.Writer) (tally, error)

// tally counts the rows of a part. Those by words are among the dropped ones, and the mentioned ones among the kept.
type tally struct {
	rewrite.Result
	byWords, mentioned int64
}

func runIDs(v barn.View) (ids []string) {
	v.Range(model.SpecPrefix, func(key string, _ barn.Value) bool {
		ids = append(ids, strings.TrimPrefix(key, model.SpecPrefix))
		return true
	})
	return ids
}

func (w *sweep) allRuns(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	for _, id := range runIDs(v) {
		err := w.run(ctx, id)
		if kind := errs.KindOf(err); err != nil && ctx.Err() == nil && kind != errs.Unavailable && kind != errs.Timeout {
			// One run that cannot be read must not keep the subject in all others.
			w.whole, err = false, w.send(&v1.ForgetResponse{Run: id, Remains: err.Error() + "; repeat the command, or delete the run"})
		}
		if err != nil {
			return err
		}
	}
	return w.streams(v)
}

// streams reports the checkpoints that may have rows of the subject. They are not searched.
func (w *sweep) streams(v barn.View) error {
	prefix := model.StreamKey(model.StreamPrefix, w.record.Herd, "")
	return model.Each(v, prefix, func(key string, s model.Stream) error {
		name := strings.TrimPrefix(key, prefix)
		back, _, err := model.Get[checkpoint.Stream](v, model.StreamKey(model.RollbackPrefix, w.record.Herd, name))
		if err != nil || !s.HasRows() && !back.HasRows() {
			return err
		}
		w.whole = false
		return w.send(&v1.ForgetResponse{Run: s.Run, Remains: "the checkpoints of its pipeline were not searched; " +
			"`runink stream delete " + name + "` removes them when the run is stopped"})
	})
}

func (w *sweep) run(ctx context.Context, id string) error {
	v, err := w.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	spec, st, err := model.ReadRun(v, op, id)
	switch {
	case errs.KindOf(err) == errs.NotFound || err == nil && (spec.Herd != w.record.Herd || spec.Program != nil):
		return nil
	case err != nil:
		return err
	case !st.Final() && spec.Stream == nil:
		w.whole = false
		return w.send(&v1.ForgetResponse{Run: id, Remains: "the run is " + st.Phase + "; repeat the command after its end"})
	case len(st.Outputs) == 0:
		return nil
	}
	p, err := w.runs.Plan(ctx, spec.BundleDigest)
	if err != nil {
		return err
	}
	found := false
	for _, o := range st.Outputs {
		rows, err := w.output(ctx, &spec, p, o)
		if found = found || rows > 0; err != nil {
			return errs.Wrap("output "+o.Block, err)
		}
	}
	for _, in := range spec.Inputs {
		if found && err == nil {
			err = w.send(&v1.ForgetResponse{Run: id, Place: in.URI, Remains: "the run keeps this input as it was uploaded; `runink delete " + id + "` removes it"})
		}
	}
	return err
}

// output deletes the subject's rows from all parts of an output, and returns their number.
func (w *sweep) output(ctx context.Context, spec *model.Spec, p *plan.Plan, o model.Output) (rows int64, err error) {
	block := p.Find(o.Block)
	if block == nil || !slices.ContainsFunc(o.Parts, func(part model.Part) bool { return part.Rows > 0 }) {
		return 0, nil
	}
	var without copier
	count := &w.record.OutputRows
	switch {
	case o.URI == annotation.OutputURI:
		without, count = withoutLines(w.inAnnotation), new(int64) // The store of annotations counts them.
	case block.Kind == plan.KindDLQ:
		without, err = w.deadLetters(ctx, spec, p, o)
		count = &w.record.DeadLetters
	case block.Kind == plan.KindSink:
		without = w.sink(ctx, rewrite.Of(p, block, o.URI))
	}
	found := &v1.ForgetResponse{Run: spec.ID, Place: o.URI}
	var mentions int64
	var seen []string // One replacement changes all parts with the same content.
	for _, part := range o.Parts {
		if without == nil || err != nil || part.Rows == 0 {
			continue
		}
		var n tally
		n, err = w.part(ctx, spec, part, without, slices.Contains(seen, part.Digest))
		rows, seen = rows+n.Dropped, append(seen, part.Digest)
		found.RowsByWords, mentions = found.RowsByWords+n.byWords, mentions+n.mentioned
	}
	w.record.DeadLettersByWords += found.RowsByWords
	if *count += rows; err != nil || rows+mentions == 0 {
		return rows, err
	}
	var remains []string
	if found.Rows = rows; rows > 0 && block.Outside != nil {
		remains = append(remains, "the run has published these rows; delete them in that system")
	}
	if mentions > 0 {
		remains = append(remains, fmt.Sprintf("rows that stay, because the value is in another column or in a longer text: %d; "+
			"read them with `runink artifact get %s/%s --open`, and forget the person's by their key with --column", mentions, spec.ID, o.Block))
	}
	found.Remains = strings.Join(remains, "; ")
	return rows, w.send(found)
}

// part counts first, so that a part without the subject is only read.
func (w *sweep) part(ctx context.Context, spec *model.Spec, part model.Part, without copier, replaced bool) (tally, error) {
	f, _, err := w.h.Blobs.File(ctx, part.Digest)
	if err != nil {
		return tally{}, err
	}
	defer f.Close()
	res, err := without(f, io.Discard)
	if err != nil || res.Dropped == 0 || w.dry || replaced {
		return res, err
	}
	change := replacement{Run: spec.ID, Old: part.Digest, With: model.Part{Block: part.Block, Rows: res.Kept}}
	change.With.Digest, change.With.Bytes, err = w.h.WriteBlob(ctx, spec.Herd, func(out io.Writer) error {
		_, err := without(f, out)
		return err
	})
	if err == nil {
		err = w.h.Propose(ctx, cmdReplace, change, "", nil)
	}
	if err != nil {
		return tally{}, err
	}
	return res, nil
}

// sink returns nil if the sink has no column to look in.
func (w *sweep) sink(ctx context.Context, req rewrite.Request) copier {
	req.Subjects, req.Fields = w.Names, slices.Clone(req.Fields)
	for i := range req.Fields {
		f := &req.Fields[i]
		if w.searches(*f) {
			req.Columns = append(req.Columns, f.Name)
		}
		if f.PII == plan.RejectedPII { // it quotes a whole row
			req.Words, req.Quotes = w.values, append(req.Quotes, f.Name)
		}
		f.PII = ""
	}
	if req.Columns == nil && req.Quotes == nil {
		return nil
	}
	return func(part *os.File, out io.Writer) (res tally, err error) {
		res.Result, err = rewrite.Run(ctx, w.h.Engine, part, req, out)
		res.byWords = res.ByWords
		return res, err
	}
}

func (w *sweep) deadLetters(ctx context.Context, spec *model.Spec, p *plan.Plan, o model.Output) (copier, error) {
	opener, err := w.h.Secrets.OpenRejected(ctx, w.record.By, secrets.Opening{Herd: spec.Herd, Run: spec.ID, Block: o.Block})
	return withoutLines(func(line []byte) (verdict, error) { return w.inDeadLetter(p, line, opener) }), err
}

// withoutLines makes the copier of a file of lines.
func withoutLines(judge func(line []byte) (verdict, error)) copier {
	return func(part *os.File, out io.Writer) (res tally, err error) {
		lines := bufio.NewScanner(io.NewSectionReader(part, 0, 1<<62))
		lines.Buffer(nil, deadletter.MaxLine)
		for err == nil && lines.Scan() {
			line := lines.Bytes()
			if isBlank(line) {
				continue
			}
			v, judgeErr := judge(line)
			switch v {
			case byWords:
				res.byWords++
			case mentioned:
				res.mentioned++
			}
			if err = judgeErr; v == theirs || v == byWords {
				res.Dropped++
			} else if res.Kept++; err == nil {
				_, err = out.Write(append(slices.Clip(line), '\n'))
			}
		}
		return res, errors.Join(err, lines.Err())
	}
}
