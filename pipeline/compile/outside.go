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
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk/connector"
)

// outside asks the connector of a URI's scheme what the URI means.
func (s *scenario) outside(b *block, v lang.Value, scheme, rest string, bad func(string, ...any) *lang.Diagnostic) {
	if host, _, _ := strings.Cut(rest, "/"); strings.Contains(host, "@") && strings.Contains(host[:strings.LastIndex(host, "@")], ":") {
		bad("a password in a URI").WithHint("put the password into a secret of the herd and name it with @secret")
		return
	}
	if b.Kind == plan.KindDLQ {
		bad("rejected rows are kept in files").WithHint("write file://, and .jsonl at the end")
		return
	}
	_, err := connect.Find(scheme)
	schemes := append([]string{"file", "https"}, connect.Schemes...)
	switch {
	case err != nil && contains(schemes, scheme):
		bad("this machine has no connector for %s://", scheme).WithHint("%s", errs.HintOf(err))
		return
	case err != nil:
		bad("unknown scheme %q", scheme).WithHint("%s", orElse(lang.DidYouMean(scheme, schemes), errs.HintOf(err)))
		return
	}
	e := connector.Endpoint{Block: b.Name, Sink: b.Kind == plan.KindSink, URI: v.Text, Options: map[string]string{}}
	e.Follow = b.Endless() || e.Sink && s.stream != nil
	for _, key := range sinkKeys {
		if a := b.ast.Head.Arg(key); a != nil && e.Sink && s.stream == nil {
			e.Options[key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	if a := b.ast.Head.Arg("resume"); a != nil && !e.Sink {
		e.Resume = a.Value.Text == "true"
	}
	for _, a := range b.ast.Head.Foreign() {
		e.Options[a.Key] = strings.Join(a.Value.Strings(), ",")
	}
	named := infer.FormatOf(rest)
	if a := b.ast.Head.Arg("format"); a != nil {
		named = a.Value.Text
	}
	for key, of := range formatKeys {
		if a := b.ast.Head.Arg(key); a != nil && of != named {
			e.Options[key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	for _, o := range TableOptions {
		if a := b.ast.Head.Arg(o.Key); a != nil && !o.fits(namedFormat(b)) {
			e.Options[o.Key] = strings.Join(a.Value.Strings(), ",")
		}
	}
	if a := b.ast.Head.Arg("member"); a != nil && !namesArchive(b) {
		e.Options[a.Key] = a.Value.Text
	}
	facts, err := connect.Facts(s.world.ctx, e)
	if err != nil {
		s.refused(b, err, bad)
		return
	}
	b.Outside = &plan.Outside{
		Options: facts.Options, Hosts: slices.Sorted(slices.Values(facts.Hosts)),
		Once: facts.Once, Namespace: facts.Namespace, Name: facts.Name,
	}
	if b.refuses = facts.Refuses; b.refuses && facts.Seldom {
		b.seldom = append(b.seldom, "refused")
	}
	s.resumes(b, facts.Resumes)
	s.followOutside(b, &facts)
	if b.Kind == plan.KindSink && strings.Contains(withoutParams(rest), "{") {
		if !facts.Files {
			bad("a sink in %s:// is not written by the values of a column", scheme).WithHint("remove {column}, or write to file://, s3:// or smb://")
			return
		}
		s.columnsOfURI(b, rest, bad)
	}
	if p := b.ast.Mod("parallel"); len(p) > 0 && facts.Alone && !b.Outside.Resume {
		s.diags.Add(lang.CodeMisplaced, p[0].Pos, p[0].Width(), "%s:// is read by one slice, so that all rows are from one moment", scheme).WithHint("remove @parallel")
	}
	if facts.Format == "" {
		s.format(b, v, rest, bad)
		return
	}
	if a := b.ast.Head.Arg("format"); a != nil {
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s:// has no format of its own to choose", scheme).WithHint("remove it")
	}
	b.Format = facts.Format
}

// resumes reads resume= of a source.
func (s *scenario) resumes(b *block, can bool) {
	a := b.ast.Head.Arg("resume")
	if a == nil || b.Kind != plan.KindSource {
		return
	}
	yes, err := strconv.ParseBool(a.Value.Text)
	switch {
	case err != nil:
		s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "resume is true or false, not %q", a.Value.Text).WithHint("write resume=true")
	case yes && !can:
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "nothing knows what earlier runs have read of %s", b.URI).WithHint("remove it; files and some systems are always read whole")
	default:
		b.Outside.Resume = yes
	}
}

// refused reports what a connector says of an endpoint, at the key that it names.
func (s *scenario) refused(b *block, err error, bad func(string, ...any) *lang.Diagnostic) {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		bad("%v", err)
		return
	}
	hint := orElse(e.Hint, "see the documentation of the connector")
	if a := b.ast.Head.Arg(e.Field); e.Field != "" && a != nil {
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%v", e.Err).WithHint("%s", hint)
		return
	}
	bad("%v", e.Err).WithHint("%s", hint)
}

// sampleOf looks at what a connector reads. The caller removes the sample.
func (s *scenario) sampleOf(b *block) (connect.Sample, error) {
	e := connector.Endpoint{Block: b.Name, URI: b.URI, Options: b.Outside.Options, Follow: b.Endless()}
	variable := ""
	if path := b.Auth(); path != "" {
		variable = plan.SecretVariable(path) // a local run looks there, too
		e.Auth = os.Getenv(variable)
	}
	how := Sampling(cmp.Or(b.How().Form, b.Format), namesArchive(b))
	how.Retry = b.Outside.Retry
	look, err := connect.Look(s.world.ctx, e, how)
	if err != nil && variable != "" && e.Auth == "" {
		hint := orElse(errs.HintOf(err), "write a contract")
		return look, errs.E(errs.KindOf(err), "look without its secret", "%w", err).WithHint("%s; or set the variable %s to the secret's value", hint, variable)
	}
	return look, err
}

// Sampling says what to look at of a source in a format, to find its columns. archive says that its files are ZIP archives.
func Sampling(format string, archive bool) connect.Sampling {
	switch {
	case archive || format == "xlsx": // only the whole file can be read
		return connect.Sampling{Indexed: true, Whole: true}
	case formats.Find(format).Converted: // the sample is of the converted text, which is shorter
		return connect.Sampling{Size: 16 * infer.SampleSize}
	}
	return connect.Sampling{Size: infer.SampleSize, Indexed: formats.Find(format).Columns != nil, Joined: format == "jsonl"}
}
