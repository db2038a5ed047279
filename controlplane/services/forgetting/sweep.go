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
	"github.com/runink/runink/internal/fault"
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
	whole  bool // no place was found that keeps the subject, or cannot be searched

	searched map[string]bool // runs
	named    map[string]bool // sinks of streams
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

const repeatOrDelete = "repeat the command, or delete the run"

// allRuns searches streams first, because their rows move from the state to the outputs.
func (w *sweep) allRuns(ctx context.Context) error {
	if err := w.streams(ctx); err != nil {
		return err
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	for _, id := range runIDs(v) {
		if err := w.goOn(ctx, id, w.run(ctx, id, barn.Stale), repeatOrDelete); err != nil {
			return err
		}
	}
	return nil
}

// goOn reports the failure of one place, which must not keep the subject in all others. It returns a failure of the cluster.
func (w *sweep) goOn(ctx context.Context, run string, err error, advice string) error {
	if kind := errs.KindOf(err); err == nil || ctx.Err() != nil || kind == errs.Unavailable || kind == errs.Timeout {
		return err
	} else if kind == errs.Conflict {
		advice = "repeat the command"
	}
	return w.remains(run, "", err.Error()+"; "+advice)
}

// remains reports a place of the cluster that may still have the subject.
func (w *sweep) remains(run, place, text string) error {
	w.whole = false
	return w.send(&v1.ForgetResponse{Run: run, Place: place, Remains: text})
}

// run searches the outputs of a run, unless that is done.
func (w *sweep) run(ctx context.Context, id string, read barn.ReadMode) error {
	if w.searched[id] {
		return nil
	}
	w.searched[id] = true
	v, err := w.h.Barn.View(ctx, read)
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
		return w.remains(id, "", "the run is "+st.Phase+"; repeat the command after its end")
	case len(st.Outputs) == 0 && spec.Stream == nil:
		return nil
	}
	p, err := w.runs.Plan(ctx, spec.BundleDigest)
	if err != nil {
		return err
	}
	if err := w.namePublished(&spec, p); err != nil {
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
	without, count, err := w.copierOf(ctx, spec, p, block, o.URI)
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

// copierOf returns that of an output, or nil if there is nothing to look in, and the count of the record that its rows go to.
func (w *sweep) copierOf(ctx context.Context, spec *model.Spec, p *plan.Plan, block *plan.Block, uri string) (without copier, count *int64, err error) {
	switch count = &w.record.OutputRows; {
	case uri == annotation.OutputURI:
		without, count = withoutLines(w.inAnnotation), new(int64) // The store of annotations counts them.
	case block.Kind == plan.KindDLQ:
		without, err = w.deadLetters(ctx, spec, p, block.Name)
		count = &w.record.DeadLetters
	case block.Kind == plan.KindSink:
		without = w.sink(ctx, rewrite.Of(p, block, uri))
	}
	return without, count, err
}

func (w *sweep) part(ctx context.Context, spec *model.Spec, part model.Part, without copier, replaced bool) (tally, error) {
	res, clean, err := w.copyBlob(ctx, part.Digest, without, replaced)
	if err == nil && clean != nil {
		with := model.Part{Block: part.Block, Rows: res.Kept, Digest: clean.Digest, Bytes: clean.Size}
		err = w.h.Propose(ctx, cmdReplace, replacement{Run: spec.ID, Old: part.Digest, With: with}, "", nil)
	}
	if err != nil {
		return tally{}, err
	}
	return res, nil
}

func (w *sweep) copyBlob(ctx context.Context, digest string, without copier, onlyCount bool) (tally, *checkpoint.Blob, error) {
	f, _, err := w.h.Blobs.File(ctx, digest)
	if err != nil {
		return tally{}, nil, err
	}
	defer f.Close()
	return w.copyFile(ctx, f, without, onlyCount)
}

// copyFile stores a copy without the subject. It counts first, so that a file without the subject is only read, and has no copy.
func (w *sweep) copyFile(ctx context.Context, f *os.File, without copier, onlyCount bool) (tally, *checkpoint.Blob, error) {
	res, err := without(f, io.Discard)
	if err == nil {
		err = fault.Hit("forgetting.part.read")
	}
	if err != nil || !res.Changed() || w.dry || onlyCount {
		return res, nil, err
	}
	digest, size, err := w.h.WriteBlob(ctx, w.record.Herd, func(out io.Writer) error {
		_, err := without(f, out)
		return err
	})
	if err != nil {
		return tally{}, nil, err
	}
	return res, &checkpoint.Blob{Digest: digest, Size: size}, nil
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
	return w.byEngine(ctx, req)
}

func (w *sweep) byEngine(ctx context.Context, req rewrite.Request) copier {
	return func(part *os.File, out io.Writer) (res tally, err error) {
		res.Result, err = rewrite.Run(ctx, w.h.Engine, part, req, out)
		res.byWords = res.ByWords
		return res, err
	}
}

func (w *sweep) deadLetters(ctx context.Context, spec *model.Spec, p *plan.Plan, block string) (copier, error) {
	opener, err := w.h.Secrets.OpenRejected(ctx, w.record.By, secrets.Opening{Herd: spec.Herd, Run: spec.ID, Block: block})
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
