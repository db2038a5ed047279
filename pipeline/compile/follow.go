package compile

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// Defaults for @checkpoint.
const (
	defaultCheckpointInterval = 10 * time.Second
	defaultQualityWindow      = time.Hour
)

// Defaults for every= and size= of a sink that gathers checkpoints.
const (
	defaultGatherTime = time.Minute
	defaultGatherSize = 64 << 20
)

// isFollowedSource reports whether a block is a source with follow=true.
func isFollowedSource(b *lang.Block) bool {
	a := b.Head.Arg("follow")
	return b.Head.Name == "source" && a != nil && a.Value.Text == "true"
}

// parseCheckpoint parses @checkpoint and determines whether the pipeline is streaming. A batch pipeline may also
// have @checkpoint, so that a user can switch a pipeline between batch and streaming by changing only follow=.
func (s *scenario) parseCheckpoint() {
	stream := &plan.Stream{CheckpointInterval: defaultCheckpointInterval, QualityPeriod: defaultQualityWindow}
	for _, a := range slices.Concat(s.file.Feature.Defaults, s.ast.Defaults) {
		if a.Name == "checkpoint" {
			stream.CheckpointInterval, stream.QualityPeriod = s.parseDuration(a.Arg("every"), 10*time.Millisecond, stream.CheckpointInterval), s.parseDuration(a.Arg("over"), time.Second, stream.QualityPeriod)
		}
	}
	if slices.ContainsFunc(s.ast.Blocks, isFollowedSource) {
		s.Stream = stream
	}
}

// parseFollow parses the follow= argument of a source.
func (s *scenario) parseFollow(b *graph.Block) {
	a := b.AST.Head.Arg("follow")
	if a == nil || b.Kind != plan.KindSource {
		return
	}
	if a.Value.Text != "true" && a.Value.Text != "false" {
		s.Diags.AddAt(lang.CodeValue, a.Value, "follow must be true or false, not %q", a.Value.Text).WithHint("write follow=true")
	}
	if isFollowedSource(b.AST) {
		b.Flow = &plan.Flow{}
	}
}

// applyStreamingFacts copies the streaming-related properties that a connector reported (connector.Facts) to its
// source or sink.
func (s *scenario) applyStreamingFacts(b *graph.Block, facts *connector.Facts) {
	b.WritesFiles, b.ParsesText, b.Gathers = facts.Files, facts.ParsesText, facts.Gathers
	b.Feed = graph.Feed{Keyed: facts.Keyed, Truncates: facts.Truncates, Log: facts.Log, Login: facts.Login}
	if !b.IsStreaming() {
		return
	}
	b.Operation, b.Releases = facts.Operation, facts.Releases
	// A Streamer sends only JSON lines, so it is polled for an endpoint that has another format.
	otherFormat := facts.Format != "" && facts.Format != "jsonl"
	b.Flow.Polled, b.Connector.Resume = !facts.Streams || facts.Resumes && otherFormat, false
	if !facts.Streams && !facts.Resumes {
		a := b.AST.Head.Arg("follow")
		s.Diags.AddAtKey(lang.CodeKey, a, "cannot follow %s: its connector cannot detect new data", b.URI).WithHint("remove follow= and run the pipeline on a schedule")
	}
}

// inheritFlow marks a block as unbounded if any of its inputs is unbounded.
func inheritFlow(b *graph.Block) {
	if slices.ContainsFunc(b.Inputs, func(st *graph.Stream) bool { return st.Block.IsStreaming() }) {
		b.Flow = &plan.Flow{Changelog: slices.ContainsFunc(b.Inputs, (*graph.Stream).IsChangelog)}
	}
}

// asReadBy returns the stream that b gets if it reads st.
func (s *scenario) asReadBy(b *graph.Block, st *graph.Stream) *graph.Stream {
	if graph.SchemaOf(st) != nil && st.Block.Operation != "" && slices.Contains(s.tableReads, cdc.TableRead{Source: st.Block.Pos, Reader: b.Index}) {
		return cdc.TableOf(s.Graph, st.Block)
	}
	if st != nil {
		return s.withoutSortKeys(st.Block, st)
	}
	return nil
}

// addOperation adds the operation column to a source that is read as a table, if its contract describes only the table.
func (s *scenario) addOperation(b *graph.Block) {
	if b.OutSchema.Field(b.Operation) != nil || !slices.ContainsFunc(s.tableReads, func(read cdc.TableRead) bool { return read.Source == b.Pos }) {
		return
	}
	sc := *b.OutSchema
	sc.Name, sc.GoType, sc.GoStruct = sc.Name+"."+b.Operation, "", nil
	sc.Fields = append(slices.Clone(sc.Fields), plan.Field{Name: b.Operation, Type: "string"})
	b.OutSchema = s.registerSchema(&sc)
}

// planSinkChanges prepares a sink for a changelog. An upserting sink gets operation=, if its connector supports that.
func (s *scenario) planSinkChanges(b *graph.Block) {
	operation := cdc.PlanSink(s.Graph, b)
	if operation == "" || !b.Upserts() {
		return
	}
	b.Connector.Options["operation"] = operation
	if _, err := s.connectors.Facts(s.ctx, connector.Endpoint{Block: b.Name, Sink: true, Follow: true, URI: b.URI, Options: b.Connector.Options}); err != nil {
		s.StreamingError(b, "sink %q cannot delete rows: %v", b.Name, err).WithHint("remove mode=upsert to write the changes as rows")
	}
}

// checkStreaming checks each block against the rules for streaming and batch pipelines.
func (s *scenario) checkStreaming() {
	for _, b := range s.Blocks {
		switch {
		case b.IsMalformed() || b.IsCounter:
		case s.Stream == nil:
			s.checkBatchSink(b)
		case b.Kind == plan.KindSource && b.IsStreaming():
			s.checkFollowedSource(b)
		case b.Kind == plan.KindSink:
			s.checkStreamingSink(b)
		case b.Step != nil && b.IsStreaming():
			s.checkStreamingStep(b)
		case b.Right != nil && b.Right.Block.IsStreaming():
			s.StreamingError(b, "cannot join bounded stream %s with unbounded stream %s as the right side", inputName(b), b.Right.Block.Name).WithHint("swap the two sides of the join")
		}
		if i := slices.IndexFunc(b.Inputs, func(st *graph.Stream) bool { return !st.Block.IsStreaming() }); i >= 0 && (b.IsStreaming() || s.Stream != nil && b.Kind == plan.KindSink) {
			s.StreamingError(b, "stream %s is bounded, so its rows would be emitted again every time the pipeline starts", b.Inputs[i].Block.Name).
				WithHint("add follow=true to its source, or use the stream as the right side of a join")
		}
		if b.Scales && !b.IsStreaming() && !b.IsMalformed() {
			s.StreamingError(b, "cannot autoscale %s: its input is bounded, so it has no lag", b.Name).WithHint("remove max= from @parallel")
		}
		s.checkStreamingAnnotations(b)
	}
}

func (s *scenario) checkFollowedSource(b *graph.Block) {
	if b.Connector == nil {
		path, known := s.sourcePath(b)
		if b.Flow.Polled = b.URI != "-"; b.Flow.Polled && known && !plan.HasWildcard(path) && !strings.HasSuffix(b.URI, "/") {
			s.StreamingError(b, "follow=true watches for new files, but %s is a single file", b.URI).WithHint(`specify a directory with a trailing slash, or a pattern; to follow one growing file, pipe tail -f into @source("-")`)
		}
	}
	if !b.Flow.Polled && b.Format != "" && b.Format != "jsonl" && (b.Format != "csv" || b.Connector != nil) {
		s.StreamingError(b, "format %s cannot be read as a stream", b.Format).WithHint("use JSON lines")
	}
	if b.Flow.Polled && b.Copies > 1 {
		s.StreamingError(b, "@parallel is not supported on this followed source: a single slice lists and reads its new files").WithHint("move @parallel to the downstream steps")
	}
}

func (s *scenario) checkStreamingStep(b *graph.Block) {
	st, rightUnbounded := b.Step, b.Right != nil && b.Right.Block.IsStreaming()
	switch {
	case b.IsIncremental():
	case st.Timed == nil && st.IsBlocking():
		s.StreamingError(b, "step %q needs its entire input, but the input is unbounded", b.Name).
			WithHint("%s", cmp.Or(b.Properties().UnboundedHint, "move the step to a batch pipeline that reads this pipeline's output"))
	case st.Timed == nil && rightUnbounded && st.AsOf:
		s.reportMissingArg(b, "@window(time=…)", "@window(time=[LEFT, RIGHT]) on the step, with the columns that asof= compares")
	case st.Timed == nil && rightUnbounded:
		s.StreamingError(b, "the right side of join %q is unbounded", b.Name).WithHint("use the built-in join, without refresh=")
	case st.Timed != nil && b.Right != nil && !rightUnbounded:
		s.StreamingError(b, "the right side of join %q is bounded, so it is joined as a lookup table", b.Name).WithHint("remove within=, latest= and @window; to reload the table periodically, use refresh=10m")
	case st.JoinKind == "right" || st.JoinKind == "full":
		s.StreamingError(b, "a %s join of an unbounded stream cannot reload its right side", st.JoinKind).WithHint("remove refresh=")
	case st.Timed != nil && b.AST.Head.Arg("name") == nil && graph.IsUnnamedStep(b) && s.DuplicateNames[string(st.Kind)]:
		s.StreamingError(b, "a stateful step needs a unique name to find its state, but several steps are named %s", st.Kind).WithHint(`add name="…"`)
	case st.Timed != nil && b.Properties().Aggregates && st.Timed.Window == "":
		s.checkUpdatesUpserted(b, b)
	case st.Timed != nil && st.Timed.Early:
		s.checkEarlyResults(b)
	}
}

// checkUpdatesUpserted checks that every path downstream of an updating aggregate ends in an upsert, so that each
// new result replaces the previous result.
func (s *scenario) checkUpdatesUpserted(aggregate, b *graph.Block) {
	for _, r := range b.Output.Readers {
		passesUpdates := r.Properties().PassesUpdates
		switch {
		case r.Query != nil && !passesUpdates:
			s.StreamingError(r, "groups with ttl= keep changing until they expire, so a query cannot filter, join, unite or group them again").
				WithHint("remove ttl=, or group by the window_start of tumble, hop or session")
		case r.When != "" || r.IsOtherwise || !r.Upserts() && !passesUpdates:
			s.StreamingError(r, "%s emits a new result each time a key changes, but %s %q would also keep the earlier results", aggregate.Name, r.Kind, r.Name).
				WithHint("remove ttl=, or write the results to a sink with mode=upsert; only select, rename, derive and cast steps may come in between")
		case passesUpdates:
			s.checkUpdatesUpserted(aggregate, r)
		}
	}
}

// streamingSinkKeys are the keys that apply only to sinks of a streaming run. In a batch pipeline, a connector may
// define its own keys with these names.
var streamingSinkKeys = []string{"delivery", "every", "size"}

func (s *scenario) checkBatchSink(b *graph.Block) {
	switch {
	case b.Kind == plan.KindSink && b.Connector == nil:
		s.parseSinkFlow(b, &plan.Flow{})
	case b.Kind == plan.KindSink && s.parseReread(b):
		b.Connector.Deletes = ""
	}
}

// parseReread decides which earlier rows a keyed sink deletes, and reports whether it has reread=merge.
func (s *scenario) parseReread(b *graph.Block) (merges bool) {
	if b.Upserts() {
		b.Connector.Deletes = plan.DeletesOwn
	}
	switch a := b.AST.Head.Arg("reread"); {
	case a == nil:
	case a.Value.Text != "merge" && a.Value.Text != "replace":
		s.badValue(a.Value, "reread must be replace or merge, not %q", a.Value.Text).WithHint("write reread=merge, or omit reread=")
	case !b.Upserts():
		s.badValue(a.Value, "reread= applies only to a sink with mode=upsert").WithHint("remove it")
	case a.Value.Text == "replace":
		b.Connector.Deletes = plan.DeletesAll
	default:
		return true
	}
	return false
}

func (s *scenario) parseSinkFlow(b *graph.Block, f *plan.Flow) {
	head := b.AST.Head
	f.RollAfter = s.parseDuration(head.Arg("every"), time.Second, 0)
	if a := head.Arg("size"); a != nil {
		var err error
		if f.RollSize, err = units.ParseSize(a.Value.Text); err != nil {
			s.Diags.AddAt(lang.CodeValue, a.Value, "size: %v", err).WithHint("write size=128Mi")
		}
	}
	f.MergesReread = s.parseReread(b)
	if a := head.Arg("delivery"); a != nil {
		f.AtLeastOnce = a.Value.Text == "at_least_once"
		if !f.AtLeastOnce && a.Value.Text != "once" {
			s.Diags.AddAt(lang.CodeValue, a.Value, "delivery must be once or at_least_once, not %q", a.Value.Text).WithHint("write delivery=at_least_once, or omit delivery=")
		}
	}
}

func (s *scenario) checkStreamingSink(b *graph.Block) {
	if !b.IsStreaming() {
		return
	}
	f, toStdout := b.Flow, b.URI == "-"
	s.parseSinkFlow(b, f)
	writesFiles, rollsFiles := b.WritesFiles || b.Connector == nil && !toStdout, f.RollAfter > 0 || f.RollSize > 0
	f.Numbered, f.AtLeastOnce = b.WritesFiles || writesFiles && (rollsFiles || b.NeedsSingleWriter()), f.AtLeastOnce || toStdout
	switch {
	case toStdout && b.NeedsSingleWriter():
		s.StreamingError(b, "cannot stream this format to standard output: its files are valid only when complete").WithHint("write JSON lines or CSV")
	case (writesFiles || b.Gathers) && f.AtLeastOnce:
		s.StreamingError(b, "delivery=at_least_once is not supported for files, which are written exactly once, after their checkpoint").WithHint("remove delivery=, and use a shorter @checkpoint(every=…) to lower the latency")
	case b.Gathers:
		f.RollAfter, f.RollSize = cmp.Or(f.RollAfter, defaultGatherTime), cmp.Or(f.RollSize, defaultGatherSize)
	case rollsFiles && !writesFiles:
		s.StreamingError(b, "every= and size= control when a new file starts, but this sink does not write files").WithHint("remove them")
	case rollsFiles && b.NeedsSingleWriter():
		s.notImplemented(b.Pos, b.Width(), "every= and size= for formats other than plain JSON lines and CSV; each checkpoint produces one file")
	}
	// The connector of an at-least-once sink runs in the sink's slice. Steps with their own secrets or connections
	// must not share that slice.
	b.OwnPlacement = b.OwnPlacement || f.AtLeastOnce && b.Connector != nil && (s.HasGoSteps || slices.ContainsFunc(s.Blocks, (*graph.Block).IsExternal))
}
