package compile

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// The defaults of @checkpoint.
const (
	checkpointEvery = 10 * time.Second
	judgedOver      = time.Hour
)

// follows reports whether a block is a source with follow=true.
func follows(b *lang.Block) bool {
	a := b.Head.Arg("follow")
	return b.Head.Name == "source" && a != nil && a.Value.Text == "true"
}

// checkpoints finds out whether the pipeline ends, and reads @checkpoint. A pipeline that ends may have one, so that only
// follow= tells the two apart.
func (s *scenario) checkpoints() {
	stream := &plan.Stream{Every: checkpointEvery, Over: judgedOver}
	for _, a := range slices.Concat(s.file.Feature.Defaults, s.ast.Defaults) {
		if a.Name == "checkpoint" {
			stream.Every, stream.Over = s.span(a.Arg("every"), 10*time.Millisecond, stream.Every), s.span(a.Arg("over"), time.Second, stream.Over)
		}
	}
	if slices.ContainsFunc(s.ast.Blocks, follows) {
		s.stream = stream
	}
}

// follow reads follow= of a source.
func (s *scenario) follow(b *block) {
	a := b.ast.Head.Arg("follow")
	if a == nil || b.Kind != plan.KindSource {
		return
	}
	if a.Value.Text != "true" && a.Value.Text != "false" {
		s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "follow is true or false, not %q", a.Value.Text).WithHint("write follow=true")
	}
	if follows(b.ast) {
		b.Flow = &plan.Flow{}
	}
}

// followOutside takes what a connector says of a source or sink of an endless run.
func (s *scenario) followOutside(b *block, facts *connector.Facts) {
	if b.files, b.parsesText = facts.Files, facts.ParsesText; !b.Endless() {
		return
	}
	b.operation, b.releases = facts.Operation, facts.Releases
	if b.Flow.Polled, b.Outside.Resume = !facts.Streams, false; !facts.Streams && !facts.Resumes {
		a := b.ast.Head.Arg("follow")
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "nothing tells what is new in %s", b.URI).WithHint("remove follow=, and run the pipeline by a schedule")
	}
}

// flow notes that a block's rows never end if those of an input do not.
func (b *block) flow() {
	if slices.ContainsFunc(b.inputs, func(st *stream) bool { return st.block.Endless() }) {
		b.Flow = &plan.Flow{}
	}
}

// endless checks each block of a pipeline that never ends.
func (s *scenario) endless() {
	for _, b := range s.blocks {
		switch {
		case b.broken() || b.counts:
		case s.stream == nil:
			s.boundedSink(b)
		case b.Kind == plan.KindSource && b.Endless():
			s.followedSource(b)
		case b.Kind == plan.KindSink:
			s.endlessSink(b)
		case b.Step != nil && b.Endless():
			s.endlessStep(b)
		case b.right != nil && b.right.block.Endless():
			s.wrong(b, "the rows of %s end, and those of %s do not", b.reads(), b.right.block.Name).WithHint("exchange the two sides of the join")
		}
		if i := slices.IndexFunc(b.inputs, func(st *stream) bool { return !st.block.Endless() }); i >= 0 && (b.Endless() || s.stream != nil && b.Kind == plan.KindSink) {
			s.wrong(b, "the rows of %s end, so each start of the pipeline would bring them again", b.inputs[i].block.Name).
				WithHint("add follow=true to their source, or use them as the right side of a join")
		}
		if b.scales && !b.Endless() && !b.broken() {
			s.wrong(b, "the rows of %s end, so it has no lag", b.Name).WithHint("remove max= from @parallel")
		}
		s.endlessAnnotations(b)
	}
}

func (s *scenario) wrong(b *block, format string, args ...any) *lang.Diagnostic {
	return s.diags.Add(lang.CodeEndless, b.Pos, b.ast.Head.Width(), format, args...)
}

func (s *scenario) followedSource(b *block) {
	if b.Outside == nil {
		path, known := s.sourcePath(b)
		if b.Flow.Polled = b.URI != "-"; b.Flow.Polled && known && !plan.HasWildcard(path) && !strings.HasSuffix(b.URI, "/") {
			s.wrong(b, "follow=true reads new files, and %s is one file", b.URI).WithHint(`name a folder with a slash at its end, or a pattern; for one growing file, pipe tail -f into @source("-")`)
		}
	}
	if !b.Flow.Polled && b.Format != "" && b.Format != "jsonl" && (b.Format != "csv" || b.Outside != nil) {
		s.wrong(b, "rows of format %s cannot be read as they come", b.Format).WithHint("send JSON lines")
	}
	if b.Flow.Polled && b.copies > 1 {
		s.wrong(b, "one slice lists and reads the new files of a source").WithHint("put @parallel on the steps behind it")
	}
}

func (s *scenario) endlessStep(b *block) {
	st, rightEndless := b.Step, b.right != nil && b.right.block.Endless()
	switch {
	case st.Timed == nil && st.Gathers():
		s.wrong(b, "step %q needs all its rows, and they never end", b.Name).WithHint("%s", orElse(map[plan.StepKind]string{
			plan.StepAggregate: "add @window(tumbling=1m, time=COLUMN), or ttl= for results that are updated",
			plan.StepDistinct:  "say how long a key is remembered: within=1h",
			plan.StepSort:      "use top with @window",
			"top":              "add @window(tumbling=1m, time=COLUMN)",
		}[st.Kind], "put it into a pipeline that ends, which reads what this one writes"))
	case st.Timed == nil && rightEndless:
		s.wrong(b, "the right side of join %q never ends", b.Name).WithHint("add within=[-1m, 10m] and @window(time=…) to a built-in join, or latest=true for the last row of each key")
	case st.Timed != nil && b.right != nil && !rightEndless:
		s.wrong(b, "the right side of join %q ends, so it is a table", b.Name).WithHint("remove within= or latest=; refresh=10m reads it again")
	case st.JoinKind == "right" || st.JoinKind == "full":
		s.wrong(b, "a %s join knows only at the end which right rows have no partner", st.JoinKind).WithHint("use kind=left, with the sides exchanged if need be")
	case st.Timed != nil && b.ast.Head.Arg("name") == nil && unnamedStep(b) && s.repeated[string(st.Kind)]:
		s.wrong(b, "the state of a step is found by its name, and several are called %s", st.Kind).WithHint(`add name="…"`)
	case st.Timed != nil && st.Kind == plan.StepAggregate && st.Timed.Window == "":
		s.updated(b, b)
	}
}

// updated checks that the results of an updating aggregate replace their earlier ones wherever they go.
func (s *scenario) updated(aggregate, b *block) {
	for _, r := range b.stream.readers {
		passes := r.Step != nil && slices.Contains([]plan.StepKind{plan.StepSelect, plan.StepRename, plan.StepDerive, plan.StepCast}, r.Step.Kind)
		switch {
		case r.when != "" || r.other || !r.upserts() && !passes:
			s.wrong(r, "%s puts out each key again when it changes, and %s %q would keep the earlier results", aggregate.Name, r.Kind, r.Name).
				WithHint("write them to a sink with mode=upsert; select, rename, derive and cast may stand between")
		case passes:
			s.updated(aggregate, r)
		}
	}
}

// sinkKeys are those that only the sink of an endless run has. In other pipelines a connector may have keys of these names.
var sinkKeys = []string{"delivery", "every", "size"}

func (s *scenario) boundedSink(b *block) {
	if b.Kind == plan.KindSink && b.Outside == nil {
		s.sinkFlow(b, &plan.Flow{})
	}
}

func (s *scenario) sinkFlow(b *block, f *plan.Flow) {
	head := b.ast.Head
	f.RollAfter = s.span(head.Arg("every"), time.Second, 0)
	if a := head.Arg("size"); a != nil {
		var err error
		if f.RollSize, err = parseSize(a.Value.Text); err != nil {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "size: %v", err).WithHint("write size=128Mi")
		}
	}
	if a := head.Arg("delivery"); a != nil {
		if f.AtLeastOnce = a.Value.Text == "at_least_once"; !f.AtLeastOnce && a.Value.Text != "once" {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "delivery is once or at_least_once, not %q", a.Value.Text).WithHint("write delivery=at_least_once, or leave it out")
		}
	}
}

func (s *scenario) endlessSink(b *block) {
	if !b.Endless() {
		return
	}
	f, printed := b.Flow, b.URI == "-"
	s.sinkFlow(b, f)
	files, rolls := b.files || b.Outside == nil && !printed, f.RollAfter > 0 || f.RollSize > 0
	f.Numbered, f.AtLeastOnce = b.files || files && (rolls || b.Whole()), f.AtLeastOnce || printed
	switch {
	case printed && b.Whole():
		s.wrong(b, "a file of this format is complete only at its end").WithHint("write JSON lines or CSV")
	case files && f.AtLeastOnce:
		s.wrong(b, "files are written once, after their checkpoint").WithHint("remove delivery=, and choose a shorter @checkpoint(every=…)")
	case rolls && !files:
		s.wrong(b, "every= and size= say when a new file begins, and this sink writes none").WithHint("remove them")
	case rolls && b.Whole():
		s.notBuilt(b.Pos, b.ast.Head.Width(), "every= and size= for files that are not plain JSON lines or CSV; each checkpoint gives one file")
	}
	// Its connector runs in its slice, which steps with secrets or connections of their own must not share.
	b.own = b.own || f.AtLeastOnce && b.Outside != nil && s.world.steps
}

// oneRegion has all slices of an endless run fail and begin together, except those that publish. No source needs a list,
// and a sink that gets its rows at once has its connector where they are.
func (s *scenario) oneRegion() {
	if s.stream == nil {
		return
	}
	s.slices = slices.DeleteFunc(s.slices, func(sl plan.Slice) bool {
		b := s.byName[sl.Blocks[0]]
		return sl.List && (b.Endless() || b.copies < 2) || sl.Publish && b.Flow.AtLeastOnce
	})
	s.regions = []plan.Region{{}}
	for i := range s.slices {
		sl := &s.slices[i]
		if sl.Region = 0; sl.Apart() {
			sl.Region, s.regions = len(s.regions), append(s.regions, plan.Region{ID: len(s.regions)})
		}
		s.regions[sl.Region].Slices = append(s.regions[sl.Region].Slices, sl.Name)
		for _, name := range sl.Blocks {
			if b := s.byName[name]; b.Endless() && b.Flow.AtLeastOnce {
				sl.Secrets = append(slices.Clip(sl.Secrets), b.Secrets...)
			}
		}
	}
}
