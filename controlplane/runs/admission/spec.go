package admission

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/slicechan"
)

// NewSpec turns a request and the plan of its bundle into what is recorded. Everything
// that can be said about the request without looking at the cluster's state is said here.
// id, owner and time are the caller's to set.
//
// Errors: errs.Invalid and errs.Unimplemented, with the field of the request.
func NewSpec(req *apiv1.SubmitRunRequest, p *plan.Plan) (*model.Spec, error) {
	const op = "submit run"
	if p.Herd != "" && p.Herd != req.Herd {
		return nil, errs.E(errs.Invalid, op, "the bundle was built for herd %s, not %s", p.Herd, req.Herd).
			WithField("herd").WithHint("submit it with --herd %s, or change @herd and build it again", p.Herd)
	}
	params, err := rule.Params(p.Params, req.Params)
	if bad, ok := errors.AsType[*rule.ParamError](err); ok {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("params."+bad.Name).WithHint("%s", bad.Hint)
	}
	size := 0
	for name, v := range params {
		size += len(name) + len(v)
	}
	if size > slicechan.MaxPacket {
		return nil, errs.E(errs.Exhausted, op, "the parameters have %d bytes together, the limit is %d", size, slicechan.MaxPacket).
			WithField("params").WithHint("put long values into an input of the run")
	}
	s := &model.Spec{
		Name: p.Name, Herd: req.Herd, BundleDigest: req.BundleDigest, CodeDigest: p.CodeDigest,
		Params: params, Regions: len(p.Regions), Reread: req.Reread, Quality: p.HasQuality(),
	}
	if len(p.Slices) == 0 {
		return nil, errs.E(errs.Invalid, op, "the bundle's plan has no slices").WithField("bundle_digest")
	}
	var given []string
	for _, in := range req.Inputs {
		given = append(given, in.Block)
	}
	if err := RefuseFiles(p, given); err != nil {
		return nil, err
	}
	if err := addBlocks(s, p, req.Inputs); err != nil {
		return nil, err
	}
	owners := map[string][]string{} // slices by block, in order
	kinds := map[string]plan.BlockKind{}
	for _, b := range p.Blocks {
		kinds[b.Name] = b.Kind
	}
	for _, sl := range p.Slices {
		if err := sl.Requires.Check(); err != nil {
			return nil, errs.E(errs.Invalid, op, "slice %s: %w", sl.Name, err).WithField("bundle_digest").
				WithHint("change @requires and build the bundle again")
		}
		spec := sliceSpec(&sl, kinds)
		if err := connected(s, &spec, p, &sl); err != nil {
			return nil, err
		}
		if n := len(spec.Sources) + len(spec.Sinks); n > plan.MaxSliceFiles {
			return nil, errs.E(errs.Invalid, op, "slice %s has %d sources and sinks, the limit is %d", sl.Name, n, plan.MaxSliceFiles).
				WithField("bundle_digest").WithHint("let another step feed some of them, with another @requires: sinks run in the slice that feeds them")
		}
		s.Slices = append(s.Slices, spec)
		if !sl.Apart() {
			for _, b := range sl.Blocks {
				owners[b] = append(owners[b], sl.Name)
			}
		}
	}
	for _, e := range p.Edges {
		if e.Remote {
			s.Edges = append(s.Edges, model.EdgeSpec{ID: e.ID, From: owners[e.From][e.Copy], To: owners[e.To][e.ToCopy]})
		}
	}
	addEdgeMemory(s, p)
	return s, addStream(s, p, req)
}

// addBlocks resolves the URIs of sources and sinks and joins the uploaded inputs to their
// sources.
func addBlocks(s *model.Spec, p *plan.Plan, inputs []*apiv1.RunInput) error {
	const op = "submit run"
	given := map[string]*apiv1.RunInput{}
	for _, in := range inputs {
		if given[in.Block] != nil {
			return errs.E(errs.Invalid, op, "the source has two inputs").WithField("inputs." + in.Block)
		}
		given[in.Block] = in
	}
	var sources []string
	for _, b := range p.Blocks {
		uri, err := s.Expand(b.URI)
		if err != nil {
			return errs.E(errs.Invalid, op, "block %s: %w", b.Name, err).WithField("params")
		}
		switch b.Kind {
		case plan.KindSource:
			if b.Outside != nil && given[b.Name] == nil {
				s.Connected = append(s.Connected, model.Sink{Block: b.Name, URI: uri})
				continue
			}
			if b.Outside == nil && !strings.HasPrefix(uri, "file://") {
				return errs.E(errs.Unimplemented, op, "source %s reads %s; a cluster reads file:// inputs only", b.Name, uri).WithField("bundle_digest")
			}
			sources = append(sources, b.Name)
			in := given[b.Name]
			if in == nil {
				return errs.E(errs.Invalid, op, "source %s (%s) has no input", b.Name, uri).
					WithField("inputs."+b.Name).WithHint("add --input %s=FILE", b.Name)
			}
			delete(given, b.Name)
			if in.Uri != "" { // the run reads another file than the pipeline names
				uri = in.Uri
			}
			s.Inputs = append(s.Inputs, model.Input{Block: b.Name, Digest: in.Digest, Size: in.Size, File: in.File, URI: uri})
		case plan.KindSink, plan.KindDLQ, plan.KindAnnotations:
			if b.Outside == nil && !strings.HasPrefix(uri, "file://") {
				return errs.E(errs.Unimplemented, op, "sink %s writes %s; a cluster writes file:// outputs only", b.Name, uri).WithField("bundle_digest")
			}
			s.Sinks = append(s.Sinks, model.Sink{Block: b.Name, URI: uri, Rejected: b.Kind == plan.KindDLQ})
			s.Seals = s.Seals || b.Kind == plan.KindDLQ
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		return errs.E(errs.Invalid, op, "the pipeline has no source of that name").WithField("inputs."+name).
			WithHint("its sources: %s", strings.Join(sources, ", "))
	}
	return nil
}

// connected adds what the connectors of a slice need, and what its steps connect to.
func connected(s *model.Spec, spec *model.SliceSpec, p *plan.Plan, sl *plan.Slice) error {
	if sl.Publish {
		spec.Publish, spec.Sinks = sl.Blocks[0], nil
		spec.Letters = p.Find(sl.Blocks[0]).DLQ
	}
	if sl.List {
		spec.List, spec.Sinks = sl.Blocks[0], sl.Blocks
		spec.Resume = p.Find(sl.Blocks[0]).Outside.Resume && !slices.ContainsFunc(s.Inputs, func(in model.Input) bool { return in.Block == sl.Blocks[0] })
	}
	for _, name := range sl.Blocks {
		b := p.Find(name)
		for _, text := range b.Audiences {
			audience, err := s.Expand(text)
			if err != nil {
				return errs.E(errs.Invalid, "submit run", "block %s: %w", name, err).WithField("params")
			}
			spec.Audiences, spec.TokenStep = append(spec.Audiences, audience), name
		}
		if b.Asks() {
			if spec.Providers == nil {
				spec.Providers = map[string]string{}
			}
			spec.Providers[name] = b.Step.LLM.Provider
			if sl.Requires.Memory == 0 { // its connections need as much as a connector
				spec.Needs.Memory += plan.ConnectorMemory
			}
		}
		if len(b.Egress) > 0 {
			spec.StepsConnect = true
			if err := reaches(s, spec, b, b.Egress); err != nil {
				return err
			}
		}
		if b.Outside == nil || b.Kind == plan.KindSink && !sl.Publish && (!b.Endless() || !b.Flow.AtLeastOnce) || slices.ContainsFunc(s.Inputs, func(in model.Input) bool { return in.Block == name }) {
			continue
		}
		if !sl.List && lists(p, name) {
			spec.Listed = append(spec.Listed, name)
		}
		if len(b.Outside.Hosts) > 0 && len(spec.Egress) == 0 && sl.Requires.Memory == 0 {
			spec.Needs.Memory += plan.ConnectorMemory
		}
		if err := reaches(s, spec, b, b.Outside.Hosts); err != nil {
			return err
		}
	}
	return nil
}

// reaches adds addresses that a block of the slice connects to.
func reaches(s *model.Spec, spec *model.SliceSpec, b *plan.Block, addresses []string) error {
	for _, a := range addresses {
		address, err := s.Expand(a)
		if err != nil {
			return errs.E(errs.Invalid, "submit run", "block %s: %w", b.Name, err).WithField("params")
		}
		if _, _, err := net.SplitHostPort(address); err != nil { // a parameter made it so
			return errs.E(errs.Invalid, "submit run", "block %s connects to %q, which is not HOST:PORT", b.Name, address).WithField("params").
				WithHint("the pipeline has %s: give its parameters other values", a)
		}
		if !slices.Contains(spec.Egress, address) {
			spec.Egress = append(spec.Egress, address)
		}
	}
	return nil
}

// lists reports whether a slice of the plan lists what there is to read of a source.
func lists(p *plan.Plan, source string) bool {
	return slices.ContainsFunc(p.Slices, func(sl plan.Slice) bool { return sl.List && sl.Blocks[0] == source })
}

func sliceSpec(sl *plan.Slice, kinds map[string]plan.BlockKind) model.SliceSpec {
	r := sl.Requires
	out := model.SliceSpec{
		Name: sl.Name, Region: sl.Region,
		Needs:  scheduler.Resources{MilliCPU: r.MilliCPU, Memory: r.Memory, Disk: r.Disk},
		Labels: slices.Clone(r.Labels), Colocate: sl.Affinity.ColocateWith,
		Domain: sl.Affinity.Domain, Spread: sl.Affinity.SpreadNode, TimeSec: r.TimeSec,
	}
	for _, x := range sl.Secrets {
		out.Secrets = append(out.Secrets, model.SecretUse{Path: x.Path, Env: x.Env, File: x.File, Auth: x.Auth, Place: place(x.Pos)})
	}
	if out.Needs.MilliCPU == 0 {
		out.Needs.MilliCPU = plan.DefaultMilliCPU
	}
	if out.Needs.Memory == 0 {
		out.Needs.Memory = plan.DefaultMemory
	}
	if l := sl.Affinity.Label; l != "" {
		out.Labels = append(out.Labels, l)
	}
	if r.GPUs > 0 {
		counts := map[string]int64{model.GPU: r.GPUs}
		if r.GPUType != "" {
			counts[model.GPU+"/"+r.GPUType] = r.GPUs
		}
		out.Needs.Named, out.Labels = scheduler.NamedOf(counts), append(out.Labels, model.LabelGPUs)
	}
	for _, b := range sl.Blocks {
		switch kinds[b] {
		case plan.KindSource:
			out.Sources = append(out.Sources, b)
		case plan.KindSink, plan.KindDLQ, plan.KindAnnotations:
			out.Sinks = append(out.Sinks, b)
		}
	}
	return out
}

// AllowIdle lets each slice use idle processors if none of its blocks states cpu=. A block with cpu=0.1 can share a slice
// with blocks that state nothing, and then the slice's own demands do not show it.
func AllowIdle(s *model.Spec, p *plan.Plan) {
	stated := map[string]bool{}
	for i := range p.Blocks {
		stated[p.Blocks[i].Name] = p.Blocks[i].Requires.MilliCPU > 0
	}
	for i, sl := range p.Slices {
		s.Slices[i].UsesIdle = sl.Requires.MilliCPU == 0 && !slices.ContainsFunc(sl.Blocks, func(b string) bool { return stated[b] })
	}
}

// place reads file:line:col.
func place(p plan.Pos) string {
	if p.File == "" {
		return ""
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col)
}
