package dataset

import (
	"cmp"
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// Columns converts fields to their API form. A description in docs overrides the field's own description.
func Columns(fields []plan.Field, docs map[string]plan.Documentation) (out []*v1.CatalogColumn) {
	for _, f := range fields {
		m := docs[f.Name]
		c := &v1.CatalogColumn{
			Name: f.Name, Type: f.Type, Nullable: f.Nullable, Optional: f.Optional, Layout: f.Layout, Epoch: f.Epoch, DefaultValue: f.Default,
			Pii: f.PII, Mask: f.Mask, Description: cmp.Or(m.Description, f.Doc), Tags: m.Tags, Terms: m.Terms,
		}
		for _, r := range f.Rules {
			c.Rules = append(c.Rules, &v1.CatalogRule{Name: r.Name, Args: r.Args})
		}
		out = append(out, c)
	}
	return out
}

// Fields is the inverse of Columns.
func Fields(columns []*v1.CatalogColumn) (fields []plan.Field, docs map[string]plan.Documentation) {
	docs = map[string]plan.Documentation{}
	for _, c := range columns {
		f := plan.Field{
			Name: c.GetName(), Type: c.GetType(), Nullable: c.GetNullable(), Optional: c.GetOptional(), Layout: c.GetLayout(), Epoch: c.GetEpoch(),
			Default: c.DefaultValue, PII: c.GetPii(), Mask: c.GetMask(), Doc: c.GetDescription(),
		}
		for _, r := range c.GetRules() {
			f.Rules = append(f.Rules, plan.Rule{Name: r.GetName(), Args: r.GetArgs()})
		}
		fields = append(fields, f)
		docs[f.Name] = plan.Documentation{Description: f.Doc, Tags: c.GetTags(), Terms: c.GetTerms()}
	}
	return fields, docs
}

// QualityRules converts rules to their API form.
func QualityRules(rules []plan.StatedRule) (out []*v1.CatalogQualityRule) {
	for _, r := range rules {
		x := &v1.CatalogQualityRule{
			Name: r.Name, Metric: r.Metric, Columns: r.Columns, Operator: r.Operator, Limits: r.Limits, Unit: r.Unit, Blocking: r.Blocks,
			Block: r.Block, Upstream: r.Upstream,
		}
		for _, k := range r.Keys {
			x.Keys = append(x.Keys, &v1.CatalogRule{Name: k.Name, Args: k.Args})
		}
		out = append(out, x)
	}
	return out
}

// StatedRules is the inverse of QualityRules.
func StatedRules(rules []*v1.CatalogQualityRule) (out []plan.StatedRule) {
	for _, x := range rules {
		r := plan.StatedRule{
			Name: x.GetName(), Metric: x.GetMetric(), Columns: x.GetColumns(), Operator: x.GetOperator(), Limits: x.GetLimits(), Unit: x.GetUnit(),
			Blocks: x.GetBlocking(), Block: x.GetBlock(), Upstream: x.GetUpstream(),
		}
		for _, k := range x.GetKeys() {
			r.Keys = append(r.Keys, plan.Rule{Name: k.GetName(), Args: k.GetArgs()})
		}
		out = append(out, r)
	}
	return out
}

// Impact converts changes to their API form and adds the overall verdict.
func Impact(changes []Change) *v1.CatalogImpact {
	out := &v1.CatalogImpact{Verdict: MostSevereVerdict(changes).String()}
	for _, c := range changes {
		out.Changes = append(out.Changes, &v1.CatalogChange{Column: c.Column, Verdict: c.Verdict.String(), Text: c.Text})
	}
	return out
}

// CheckRequest builds the request that asks the catalog what a run of the plan would change.
func CheckRequest(herd string, p *plan.Plan, params map[string]string) *v1.CheckCatalogRequest {
	req := &v1.CheckCatalogRequest{Herd: herd, Pipeline: p.Name}
	for _, port := range Ports(p, params) {
		if port.Query() != "" || port.Block.TableVersion != 0 { // Its columns are not the current ones of any dataset.
			continue
		}
		stored := slicesx.Without(port.Schema.Fields, port.describesChange)
		req.Ports = append(req.Ports, &v1.CatalogPort{
			Block: port.Block.Name, Uri: port.URI, Template: port.Block.URI, Written: port.Written, Columns: Columns(stored, nil),
		})
	}
	return req
}

// Warnings returns one warning for each breaking change and each deprecated source in impacts.
func Warnings(impacts []*v1.CatalogImpact) (out []string) {
	for _, im := range impacts {
		if im.GetDeprecated() != "" && !im.GetWritten() {
			out = append(out, fmt.Sprintf("source %s reads %s, which is deprecated: %s", im.GetBlock(), im.GetDataset(), im.GetDeprecated()))
		}
		if im.GetVerdict() != Breaking.String() {
			continue
		}
		var changes, readers []string
		for _, c := range im.GetChanges() {
			if c.GetVerdict() == Breaking.String() {
				changes = append(changes, c.GetText())
			}
		}
		if !im.GetWritten() {
			out = append(out, fmt.Sprintf("source %s may not be able to read %s. Compared with the source's contract, %s", im.GetBlock(), im.GetDataset(), strings.Join(changes, "; ")))
			continue
		}
		for _, u := range im.GetBroken() {
			readers = append(readers, DescribeBrokenReader(u))
		}
		impact := "No known reader is affected"
		if len(readers) > 0 {
			impact = "This breaks " + strings.Join(readers, ", ")
		}
		out = append(out, fmt.Sprintf("sink %s makes a breaking change to %s: %s. %s", im.GetBlock(), im.GetDataset(), strings.Join(changes, "; "), impact))
	}
	return out
}

// DescribeBrokenReader describes a reader that is broken by a change, including the affected columns.
func DescribeBrokenReader(u *v1.CatalogUser) string {
	if len(u.GetColumns()) == 0 {
		return fmt.Sprintf("%s %s (possibly: it does not report which columns it reads)", u.GetKind(), u.GetName())
	}
	return fmt.Sprintf("%s %s (reads %s)", u.GetKind(), u.GetName(), strings.Join(u.GetColumns(), ", "))
}

// Result returns the outcome of a quality rule: passed, warned or failed.
func Result(a *v1.CatalogAssertion) string {
	switch {
	case a.GetPassed():
		return "passed"
	case a.GetBlocking():
		return "failed"
	}
	return "warned"
}
