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
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
)

// sweep holds the state of one Forget call.
type sweep struct {
	*server
	*subject
	dryRun   bool
	send     func(*v1.ForgetResponse) error
	record   *v1.Forgetting
	complete bool // false if any location still contains the subject or cannot be searched

	start      barn.View // the state before the first eraser
	startBlobs []artifacts.Blob
	// replacedBlobs has the blobs that the erasers have searched and replaced, which may be younger than start.
	replacedBlobs []artifacts.Blob

	foundInTables map[string]bool    // by name
	searched      map[string]bool    // IDs of the runs already searched
	searchedRuns  []string           // those of them that the later erasers cover: the herd's finished and streaming pipelines
	reportedSinks map[string]bool    // external sinks already reported
	verdicts      map[string]verdict // by blob
	bundles       map[string]*bundle // by blob
}

func (s *server) newSweep(subj *subject, herd, by string, send func(*v1.ForgetResponse) error) *sweep {
	return &sweep{
		server: s, subject: subj, send: send, complete: true,
		record:        &v1.Forgetting{Herd: herd, By: by, Columns: subj.columns, State: stateIncomplete},
		foundInTables: map[string]bool{}, searched: map[string]bool{}, reportedSinks: map[string]bool{},
		verdicts: map[string]verdict{}, bundles: map[string]*bundle{},
	}
}

// rowFilter copies a part to out without the subject's rows. It is deterministic: the same part always produces the
// same copy.
type rowFilter func(part *os.File, out io.Writer) (tally, error)

// tally counts the rows of a part. byWords counts the rows that were dropped because of a wordMatch, and mentioned
// counts the mentionOnly rows, which are kept.
type tally struct {
	rewrite.Result
	byWords, mentioned int64
}

func runIDs(v barn.View) []string { return slices.Collect(barn.Names(v, model.SpecPrefix)) }

const repeatOrDeleteHint = "repeat the command, or delete the run"

const keptRowsNote = "rows kept because the value is in another column, or is part of a longer name or address: %d; if one belongs to the person, forget its key with --column"

func (w *sweep) searchRuns(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	for _, id := range runIDs(v) {
		if err := w.reportFailure(ctx, id, w.searchRun(ctx, id, barn.Stale), repeatOrDeleteHint); err != nil {
			return err
		}
	}
	return nil
}

// storedRun is a run in a view of the state.
type storedRun struct {
	model.Spec
	state model.State
	view  barn.View
}

// eachRun turns an eraser for one run into one for all the runs that searchRuns has covered.
func eachRun(erase func(*sweep, context.Context, *storedRun) error) func(*sweep, context.Context) error {
	return func(w *sweep, ctx context.Context) error {
		v, err := w.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return err
		}
		for _, id := range w.searchedRuns {
			spec, st, err := model.ReadRun(v, op, id)
			if errors.Is(err, errs.NotFound) {
				continue
			} else if err == nil {
				err = erase(w, ctx, &storedRun{spec, st, v})
			}
			if err := w.reportFailure(ctx, id, err, repeatOrDeleteHint); err != nil {
				return err
			}
		}
		return nil
	}
}

// change proposes a command that deletes or redacts one copy of the subject's data, and reports it.
func (w *sweep) change(ctx context.Context, kind string, payload any, run, location, outcome string) error {
	if w.dryRun {
		outcome = "would be " + outcome
	} else if err := w.h.Propose(ctx, kind, payload, "", nil); err != nil {
		return err
	}
	w.record.OtherCopies++
	return w.send(&v1.ForgetResponse{Run: run, Place: location + " (" + outcome + ")"})
}

// reportUnfinished reports a batch run that is in progress, unless nothing in it can have the subject.
func (w *sweep) reportUnfinished(ctx context.Context, v barn.View, spec *model.Spec, phase string) error {
	p, err := w.runs.MarkedPlan(ctx, v, spec)
	if err != nil {
		return err
	}
	b, err := w.searchBundle(ctx, spec.BundleDigest)
	if err != nil {
		return err
	}
	isAffected := w.searchesPlan(p) || b.hasSubject() || len(w.paramsWithSubject(spec.Params)) > 0
	for i := 0; i < len(spec.Inputs) && !isAffected; i++ {
		found, err := w.searchInput(ctx, p, spec.Inputs[i].Block, spec.Inputs[i].Digest)
		if err != nil {
			return err
		}
		isAffected = found != absent
	}
	if !isAffected {
		return nil
	}
	return w.reportRemaining(spec.ID, "", "the run is "+phase+"; repeat the command after it has finished")
}

// reportFailure reports an error that affects one location and returns nil, so that the subject is still erased
// everywhere else. If err indicates a cluster-wide failure, reportFailure returns err instead.
func (w *sweep) reportFailure(ctx context.Context, run string, err error, hint string) error {
	if kind := errs.KindOf(err); err == nil || ctx.Err() != nil || kind == errs.Unavailable || kind == errs.Timeout {
		return err
	} else if kind == errs.Conflict {
		hint = "repeat the command"
	}
	return w.reportRemaining(run, "", err.Error()+"; "+hint)
}

// reportRemaining reports a location in the cluster that may still contain the subject.
func (w *sweep) reportRemaining(run, location, text string) error {
	w.complete = false
	return w.send(&v1.ForgetResponse{Run: run, Place: location, Remains: text})
}

// searchRun searches the outputs of a run, unless they have already been searched.
func (w *sweep) searchRun(ctx context.Context, id string, mode barn.ReadMode) error {
	if w.searched[id] {
		return nil
	}
	w.searched[id] = true
	v, err := w.h.Barn.View(ctx, mode)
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
		return w.reportUnfinished(ctx, v, &spec, st.Phase)
	}
	w.searchedRuns = append(w.searchedRuns, id)
	if err := w.reportLiveWorkers(v, id, &st); err != nil {
		return err
	}
	if len(st.Outputs)+len(st.StagedLeft) == 0 && spec.Stream == nil {
		return nil
	}
	p, err := w.runs.MarkedPlan(ctx, v, &spec)
	if err != nil {
		return err
	}
	if err := w.reportExternalSinks(&spec, p); err != nil {
		return err
	}
	if err := w.reportStagedSinks(&spec, &st, p); err != nil {
		return err
	}
	for _, o := range st.Outputs {
		if spec.IsStaged(o.Block) {
			continue
		}
		if err := w.cleanOutput(ctx, &spec, p, o); err != nil {
			return errs.Wrap("output "+o.Block, err)
		}
	}
	return nil
}

// cleanOutput deletes the subject's rows from all parts of an output.
func (w *sweep) cleanOutput(ctx context.Context, spec *model.Spec, p *plan.Plan, o model.Output) error {
	block := p.Find(o.Block)
	if block == nil || !slices.ContainsFunc(o.Parts, func(part model.Part) bool { return part.Rows > 0 }) {
		return nil
	}
	filter, count, err := w.filterFor(ctx, spec, p, block, o.URI)
	finding := &v1.ForgetResponse{Run: spec.ID, Place: o.URI}
	var rows, mentions int64
	var seen []string // One replacement updates all parts that have the same digest.
	for _, part := range o.Parts {
		if filter == nil || err != nil || part.Rows == 0 {
			continue
		}
		var n tally
		n, err = w.cleanPart(ctx, spec, part, filter, slices.Contains(seen, part.Digest))
		rows, seen = rows+n.Dropped, append(seen, part.Digest)
		finding.RowsByWords, mentions = finding.RowsByWords+n.byWords, mentions+n.mentioned+n.Similar
	}
	w.record.DeadLettersByWords += finding.RowsByWords
	*count += rows
	if err != nil || rows+mentions == 0 {
		return err
	}
	var remains []string
	finding.Rows = rows
	if rows > 0 && block.Connector != nil {
		remains = append(remains, "the run has published these rows; delete them in the external system")
	}
	if mentions > 0 {
		remains = append(remains, fmt.Sprintf(keptRowsNote, mentions))
	}
	finding.Remains = strings.Join(remains, "; ")
	return w.send(finding)
}

// filterFor returns the row filter for an output, or nil if the output has nothing to search. It also returns the
// counter in the record to which the deleted rows are added.
func (w *sweep) filterFor(ctx context.Context, spec *model.Spec, p *plan.Plan, block *plan.Block, uri string) (filter rowFilter, count *int64, err error) {
	count = &w.record.OutputRows
	switch {
	case uri == annotation.OutputURI:
		filter, count = lineFilter(w.matchAnnotation), new(int64) // The annotation store counts these rows.
	case block.Kind == plan.KindDLQ:
		filter, err = w.deadLetterFilter(ctx, spec, p, block.Name)
		count = &w.record.DeadLetters
	case block.Kind == plan.KindSink:
		filter = w.sinkFilter(ctx, rewrite.NewRequest(p, block, uri))
	}
	return filter, count, err
}

func (w *sweep) cleanPart(ctx context.Context, spec *model.Spec, part model.Part, filter rowFilter, replaced bool) (tally, error) {
	res, clean, err := w.copyBlob(ctx, part.Digest, filter, replaced)
	if err == nil && clean != nil {
		replacement := model.Part{Block: part.Block, Rows: res.Kept, Digest: clean.Digest, Bytes: clean.Size}
		err = w.h.Propose(ctx, cmdReplace, replacePayload{Run: spec.ID, Old: part.Digest, With: replacement}, "", nil)
	}
	if err != nil {
		return tally{}, err
	}
	return res, nil
}

func (w *sweep) copyBlob(ctx context.Context, digest string, filter rowFilter, onlyCount bool) (tally, *checkpoint.Blob, error) {
	f, size, err := w.h.Blobs.File(ctx, digest)
	if err != nil {
		return tally{}, nil, err
	}
	defer f.Close()
	res, clean, err := w.copyFile(ctx, f, filter, onlyCount)
	if clean != nil {
		w.noteReplaced(digest, size)
	}
	return res, clean, err
}

func (w *sweep) noteReplaced(digest string, size int64) {
	w.replacedBlobs = append(w.replacedBlobs, artifacts.Blob{Digest: digest, Size: size, Herds: []string{w.record.Herd}})
}

// copyFile stores a copy of f without the subject. It counts the matches first, so that a file that does not contain
// the subject is only read and not copied.
func (w *sweep) copyFile(ctx context.Context, f *os.File, filter rowFilter, onlyCount bool) (tally, *checkpoint.Blob, error) {
	res, err := filter(f, io.Discard)
	if err == nil {
		err = fault.Hit("forgetting.part.read")
	}
	if err != nil || !res.Changed() || w.dryRun || onlyCount {
		return res, nil, err
	}
	digest, size, err := w.h.WriteBlob(ctx, w.record.Herd, func(out io.Writer) error {
		_, err := filter(f, out)
		return err
	})
	if err != nil {
		return tally{}, nil, err
	}
	return res, &checkpoint.Blob{Digest: digest, Size: size}, nil
}

// sinkFilter returns the row filter for a sink, or nil if the sink has no column to search.
func (w *sweep) sinkFilter(ctx context.Context, req rewrite.Request) rowFilter {
	req.Subjects, req.Fields = w.values, slices.Clone(req.Fields)
	for i := range req.Fields {
		f := &req.Fields[i]
		if w.searchesField(*f) {
			req.Columns = append(req.Columns, f.Name)
		}
		if f.PII == plan.RejectedPII { // this column quotes an entire row
			req.Quotes = append(req.Quotes, f.Name)
		}
		f.PII = ""
	}
	if req.Columns == nil && req.Quotes == nil {
		return nil
	}
	return w.engineFilter(ctx, req)
}

func (w *sweep) engineFilter(ctx context.Context, req rewrite.Request) rowFilter {
	return func(part *os.File, out io.Writer) (res tally, err error) {
		res.Result, err = rewrite.Run(ctx, w.h.Engine, part, req, out)
		res.byWords = res.ByWords
		return res, err
	}
}

func (w *sweep) deadLetterFilter(ctx context.Context, spec *model.Spec, p *plan.Plan, block string) (rowFilter, error) {
	opener, err := w.h.Secrets.OpenRejected(ctx, w.record.By, secrets.RejectedRows{Herd: spec.Herd, Run: spec.ID, Block: block})
	return lineFilter(func(line []byte) (matchKind, error) { return w.matchDeadLetter(p, line, opener) }), err
}

// lineFilter returns a row filter for a line-oriented file.
func lineFilter(match func(line []byte) (matchKind, error)) rowFilter {
	return func(part *os.File, out io.Writer) (res tally, err error) {
		lines := bufio.NewScanner(io.NewSectionReader(part, 0, 1<<62))
		lines.Buffer(nil, deadletter.MaxLine)
		for err == nil && lines.Scan() {
			line := lines.Bytes()
			if isBlank(line) {
				continue
			}
			v, matchErr := match(line)
			switch v {
			case wordMatch:
				res.byWords++
			case mentionOnly:
				res.mentioned++
			}
			err = matchErr
			if v == columnMatch || v == wordMatch {
				res.Dropped++
				continue
			}
			res.Kept++
			if err == nil {
				_, err = out.Write(append(slices.Clip(line), '\n'))
			}
		}
		return res, errors.Join(err, lines.Err())
	}
}
