package compile

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/access"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// resolveConnector finds the connector for a URI's scheme and asks it to describe the endpoint.
func (s *scenario) resolveConnector(b *graph.Block, v lang.Value, scheme, location string, uriError func(string, ...any) *lang.Diagnostic) {
	authority, _, _ := strings.Cut(location, "/")
	if user, _, ok := strings.CutLast(authority, "@"); ok && strings.Contains(user, ":") {
		uriError("URI must not contain a password").WithHint("store the password as a secret in the herd and reference it with @secret")
		return
	}
	if b.Kind == plan.KindDLQ {
		uriError("rejected rows can only be written to files").WithHint("use a file:// URI that ends in .jsonl")
		return
	}
	hasSecretOption := moveSecretOption(b)
	if s.inspectionOf(b) == nil && !findConnector(scheme, uriError) {
		return
	}
	e := connector.Endpoint{Block: b.Name, Sink: b.Kind == plan.KindSink, URI: v.Text, Dir: s.dir, Options: map[string]string{}}
	e.Follow = b.IsStreaming() || e.Sink && s.Stream != nil
	for _, key := range streamingSinkKeys {
		if a := b.AST.Head.Arg(key); a != nil && e.Sink && s.Stream == nil {
			e.Options[key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	if a := b.AST.Head.Arg("resume"); a != nil && !e.Sink {
		e.Resume = a.Value.Text == "true"
	}
	for _, a := range b.AST.Head.ConnectorArgs() {
		e.Options[a.Key] = strings.Join(a.Value.Strings(), ",")
	}
	formatName := infer.FormatOf(location)
	if a := b.AST.Head.Arg("format"); a != nil {
		formatName = a.Value.Text
	}
	for key, keyFormat := range formatKeys {
		if a := b.AST.Head.Arg(key); a != nil && keyFormat != formatName {
			e.Options[key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	for _, o := range TableOptions {
		if a := b.AST.Head.Arg(o.Key); a != nil && o.isLeftToConnector(b) {
			e.Options[o.Key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	if a := b.AST.Head.Arg("member"); a != nil && !readsZip(b) {
		e.Options[a.Key] = a.Value.Text
	}
	if !e.Sink {
		e.Params = connect.ParamsIn(e.Options, s.Params.List, nil)
	}
	facts, err := s.factsOf(b, e)
	if err != nil {
		s.reportConnectorError(b, err, uriError)
		return
	}
	if e.Sink && len(e.Options) > 0 {
		s.sinkChecks = append(s.sinkChecks, func() { s.checkSinkColumns(b, e, uriError) })
	}
	b.Connector = &plan.ConnectorInfo{
		Options: facts.Options, Hosts: slices.Sorted(slices.Values(facts.Hosts)),
		Audience: facts.Audience, ExactlyOnce: facts.Once, Namespace: facts.Namespace, Name: facts.Name,
		Replaces: facts.Replaces && s.Stream == nil,
	}
	if hasSecretOption {
		access.Parse(s.Graph, b)
	}
	if b.SinkMayReject = facts.Refuses; b.SinkMayReject && facts.Seldom {
		b.RareRejections = append(b.RareRejections, "refused")
	}
	b.SinkGroup, b.TakesTimeRanges = facts.SinkGroup, facts.TimeRanges
	b.IsTable = facts.Tabular && facts.Operation == "" // Changes arrive as a feed, not as files.
	s.parseResume(b, facts.Resumes)
	s.applyStreamingFacts(b, &facts)
	s.planStaging(b, &facts)
	if b.Kind == plan.KindSink && strings.Contains(withoutParams(location), "{") {
		if !facts.Files {
			uriError("%s:// sinks cannot be partitioned by column", scheme).WithHint("remove {column}, or write to file://, s3:// or smb://")
			return
		}
		s.parseURIColumns(b, location, uriError)
	}
	if p := b.AST.Mod("parallel"); len(p) > 0 && facts.Alone && !b.Connector.Resume {
		s.Diags.AddAt(lang.CodeMisplaced, p[0], "%s:// must be read by a single slice, so that all rows come from the same snapshot", scheme).WithHint("remove @parallel")
	}
	if facts.Format == "" {
		s.resolveFormat(b, v, location, uriError)
		return
	}
	if a := b.AST.Head.Arg("format"); a != nil {
		s.Diags.AddAtKey(lang.CodeKey, a, "format= is not supported for %s://", scheme).WithHint("remove it")
	}
	b.Format = facts.Format
	if e.Sink {
		s.sinkChecks = append(s.sinkChecks, func() { s.adaptSinkColumns(b) })
	}
}

func findConnector(scheme string, uriError func(string, ...any) *lang.Diagnostic) (isInstalled bool) {
	_, err := connect.Find(scheme)
	schemes := append([]string{"file", "table", "https"}, connect.Schemes...)
	switch {
	case err != nil && slices.Contains(schemes, scheme):
		uriError("the connector for %s:// is not installed on this machine", scheme).WithHint("%s", errs.HintOf(err))
	case err != nil:
		uriError("unknown scheme %q", scheme).WithHint("%s", cmp.Or(lang.DidYouMean(scheme, schemes), errs.HintOf(err)))
	}
	return err == nil
}

// checkSinkColumns lets a connector compare a sink's options with the columns that the sink finally receives.
func (s *scenario) checkSinkColumns(b *graph.Block, e connector.Endpoint, uriError func(string, ...any) *lang.Diagnostic) {
	if b.InSchema == nil || s.Diags.HasErrors() {
		return
	}
	e.Columns = connect.SinkColumns(b.InSchema.Fields)
	if _, err := s.connectors.Facts(s.ctx, e); err != nil {
		s.reportConnectorError(b, err, uriError)
	}
}

// parseResume parses the resume= argument of a source.
func (s *scenario) parseResume(b *graph.Block, supported bool) {
	a := b.AST.Head.Arg("resume")
	if a == nil || b.Kind != plan.KindSource {
		return
	}
	resume, err := strconv.ParseBool(a.Value.Text)
	switch {
	case err != nil:
		s.Diags.AddAt(lang.CodeValue, a.Value, "resume must be true or false, not %q", a.Value.Text).WithHint("write resume=true")
	case resume && !supported:
		s.Diags.AddAtKey(lang.CodeKey, a, "%s does not support incremental reads", b.URI).WithHint("remove resume=; files and some external systems are always read in full")
	default:
		b.Connector.Resume = resume
	}
}

// reportConnectorError reports a connector's error about an endpoint. If the error names an argument, the diagnostic
// points at that argument.
func (s *scenario) reportConnectorError(b *graph.Block, err error, uriError func(string, ...any) *lang.Diagnostic) {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		uriError("%v", err)
		return
	}
	hint := cmp.Or(e.Hint, "see the connector's documentation")
	if a := b.AST.Head.Arg(e.Field); e.Field != "" && a != nil {
		s.Diags.AddAtKey(lang.CodeKey, a, "%v", e.Err).WithHint("%s", hint)
		return
	}
	uriError("%v", e.Err).WithHint("%s", hint)
}

// sampleSource fetches a sample of a source through its connector. The caller must remove the sample.
func (s *scenario) sampleSource(b *graph.Block) (connect.Sample, error) {
	if d, ok := s.ctx.Value(draftKey{}).(*Draft); ok && d.Offline {
		d.SkippedSource = true
		return connect.Sample{}, errs.E(errs.Unavailable, "", "the pipeline has not been saved")
	}
	e := s.sourceEndpoint(b)
	sampling := Sampling(cmp.Or(b.FileOptions().SourceFormat, b.Format), readsZip(b))
	sampling.Retry = b.Connector.Retry
	sample, err := connect.FetchSample(s.ctx, e, sampling)
	if err != nil && b.Auth() != "" && e.Auth == "" {
		hint := cmp.Or(errs.HintOf(err), "add a contract")
		return sample, errs.E(errs.KindOf(err), "read source without its secret", "%w", err).WithHint("%s; or set the environment variable %s to the secret's value", hint, plan.SecretVariable(b.Auth()))
	}
	return sample, err
}

// sourceEndpoint returns the endpoint with which the compiler inspects a source.
func (s *scenario) sourceEndpoint(b *graph.Block) connector.Endpoint {
	e := connector.Endpoint{Block: b.Name, URI: b.URI, Options: b.Connector.Options, Follow: b.IsStreaming()}
	e.Params = connect.ParamsIn(e.Options, s.Params.List, nil)
	if path := b.Auth(); path != "" {
		e.Auth = os.Getenv(plan.SecretVariable(path)) // a local run reads the same variable
		if s.query != nil {
			e.Auth = cmp.Or(string(s.query.Secrets[path]), e.Auth)
		}
	}
	return e
}

// Sampling returns how to sample a source in the given format in order to infer its columns. archive is true if the
// source's files are ZIP archives.
func Sampling(format string, archive bool) connect.Sampling {
	switch {
	case archive || format == "xlsx": // these files can only be read in full
		return connect.Sampling{Indexed: true, Whole: true}
	case formats.Find(format).Converted: // this format is converted to text, which is shorter than the file, and the sample size applies to that text
		return connect.Sampling{Size: 16 * infer.SampleSize}
	}
	return connect.Sampling{Size: infer.SampleSize, Indexed: formats.Find(format).Columns != nil, Concatenable: format == "jsonl"}
}
