package admission

import (
	"errors"
	"maps"
	"net"
	"slices"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/template"
)

// NewSpec builds a run's spec from a request and the plan of its bundle. It performs every check that does not
// depend on cluster state. The caller sets the ID, owner and submission time.
//
// Errors: errs.Invalid or errs.Unimplemented, with the offending request field.
func NewSpec(req *apiv1.SubmitRunRequest, p *plan.Plan) (*model.Spec, error) {
	const op = "submit run"
	if p.Herd != "" && p.Herd != req.Herd {
		return nil, errs.E(errs.Invalid, op, "the bundle was built for herd %s, not %s", p.Herd, req.Herd).
			WithField("herd").WithHint("submit it with --herd %s, or change @herd and rebuild the bundle", p.Herd)
	}
	if p.CodeDigest == model.ErasedCode {
		return nil, errs.E(errs.Invalid, op, "`runink forget` has removed a person's data from the code of this bundle").
			WithField("bundle_digest").WithHint("run the pipeline from its source file")
	}
	params, err := rule.Params(p, req.Params)
	if paramErr, ok := errors.AsType[*rule.ParamError](err); ok {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("params."+paramErr.Name).WithHint("%s", paramErr.Hint)
	}
	size := 0
	for name, v := range params {
		size += len(name) + len(v)
	}
	if size > slicechan.MaxPacket {
		return nil, errs.E(errs.Exhausted, op, "the parameters total %d bytes; the limit is %d", size, slicechan.MaxPacket).
			WithField("params").WithHint("pass long values as input files")
	}
	s := &model.Spec{
		Name: p.Name, Herd: req.Herd, BundleDigest: req.BundleDigest, CodeDigest: p.CodeDigest,
		Params: params, Regions: len(p.Regions), Reread: req.Reread, Quality: p.HasQuality(),
	}
	if len(p.Slices) == 0 {
		return nil, errs.E(errs.Invalid, op, "the bundle's plan has no slices").WithField("bundle_digest")
	}
	var inputBlocks []string
	for _, in := range req.Inputs {
		inputBlocks = append(inputBlocks, in.Block)
	}
	if err := RejectLocalFiles(p, inputBlocks); err != nil {
		return nil, err
	}
	if err := addBlocks(s, p, req.Inputs); err != nil {
		return nil, err
	}
	owners := map[string][]string{} // slice names by block, in plan order
	kinds := map[string]plan.BlockKind{}
	for _, b := range p.Blocks {
		kinds[b.Name] = b.Kind
	}
	for _, sl := range p.Slices {
		if err := sl.Requires.Check(); err != nil {
			return nil, errs.E(errs.Invalid, op, "slice %s: %w", sl.Name, err).WithField("bundle_digest").
				WithHint("change @requires and rebuild the bundle")
		}
		spec := sliceSpec(p, &sl, kinds)
		if err := addConnectors(s, &spec, p, &sl); err != nil {
			return nil, err
		}
		if n := len(spec.Sources) + len(spec.Sinks); n > plan.MaxSliceFiles {
			return nil, errs.E(errs.Invalid, op, "slice %s has %d sources and sinks; the limit is %d", sl.Name, n, plan.MaxSliceFiles).
				WithField("bundle_digest").WithHint("feed some of them from another step with a different @requires; a sink runs in the slice that feeds it")
		}
		s.Slices = append(s.Slices, spec)
		if !sl.IsAuxiliary() {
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
	addLinks(s, p)
	addEdgeMemory(s, p)
	return s, addStream(s, p, req)
}

// addBlocks resolves the URIs of sources and sinks, and matches the uploaded inputs to their sources.
func addBlocks(s *model.Spec, p *plan.Plan, inputs []*apiv1.RunInput) error {
	const op = "submit run"
	inputByBlock := map[string]*apiv1.RunInput{}
	for _, in := range inputs {
		if inputByBlock[in.Block] != nil {
			return errs.E(errs.Invalid, op, "the source has two inputs").WithField("inputs." + in.Block)
		}
		inputByBlock[in.Block] = in
	}
	var sources []string
	for _, b := range p.Blocks {
		uri, err := template.URI(b.URI, s.Params)
		if err != nil {
			return errs.E(errs.Invalid, op, "block %s: %w", b.Name, err).WithField("params")
		}
		isSupported := b.Connector != nil || b.ManagedTable() != "" || strings.HasPrefix(uri, "file://")
		switch b.Kind {
		case plan.KindSource:
			if (b.Connector != nil || b.URI == plan.AnnotationsURI) && inputByBlock[b.Name] == nil {
				s.ConnectorSources = append(s.ConnectorSources, model.Sink{Block: b.Name, URI: uri})
				continue
			}
			if b.ManagedTable() != "" && inputByBlock[b.Name] == nil {
				s.TableReads = append(s.TableReads, model.TableRead{Block: b.Name, Table: b.ManagedTable(), Version: b.TableVersion, Columns: b.TableColumns, Range: b.Range, MayBeAbsent: p.MayLackTable(&b, s.Params)})
				continue
			}
			if !isSupported {
				return errs.E(errs.Unimplemented, op, "source %s reads %s, but a cluster supports only file:// inputs", b.Name, uri).WithField("bundle_digest")
			}
			sources = append(sources, b.Name)
			in := inputByBlock[b.Name]
			if in == nil {
				return errs.E(errs.Invalid, op, "source %s (%s) has no input", b.Name, uri).
					WithField("inputs."+b.Name).WithHint("add --input %s=FILE", b.Name)
			}
			delete(inputByBlock, b.Name)
			if in.Uri != "" { // the request overrides the pipeline's file
				uri = in.Uri
			}
			s.Inputs = append(s.Inputs, model.Input{Block: b.Name, Digest: in.Digest, Size: in.Size, File: in.File, URI: uri})
		case plan.KindStep:
			if b.Packages() == nil {
				continue
			}
			if err := addPackages(s, &b, inputByBlock[b.Name]); err != nil {
				return err
			}
			delete(inputByBlock, b.Name)
		case plan.KindSink, plan.KindDLQ, plan.KindAnnotations:
			if !isSupported {
				return errs.E(errs.Unimplemented, op, "sink %s writes %s, but a cluster supports only file:// outputs", b.Name, uri).WithField("bundle_digest")
			}
			s.Sinks = append(s.Sinks, model.Sink{Block: b.Name, URI: uri, Rejected: b.Kind == plan.KindDLQ, Staged: b.IsOnlyStaged(), KeepsCopy: b.KeepsCopy()})
			s.HasDeadLetterFile = s.HasDeadLetterFile || b.Kind == plan.KindDLQ
		}
	}
	for _, name := range slices.Sorted(maps.Keys(inputByBlock)) {
		return errs.E(errs.Invalid, op, "the pipeline has no source with this name").WithField("inputs."+name).
			WithHint("use one of the pipeline's sources: %s", strings.Join(sources, ", "))
	}
	return nil
}

// addConnectors adds the settings for a slice's connectors and for its steps' external connections to spec.
func addConnectors(s *model.Spec, spec *model.SliceSpec, p *plan.Plan, sl *plan.Slice) error {
	if sl.Publish {
		spec.Publish, spec.Sinks = sl.Blocks[0], nil
		sink := p.Find(sl.Blocks[0])
		spec.DeadLetter, spec.OwnsFiles = sink.DLQ, sink.Connector != nil && sink.Connector.FileOwner != ""
	}
	if sl.List {
		spec.List, spec.Sinks = sl.Blocks[0], sl.Blocks
		spec.Resume = p.Find(sl.Blocks[0]).Connector.Resume && !slices.ContainsFunc(s.Inputs, func(in model.Input) bool { return in.Block == sl.Blocks[0] })
	}
	spec.ConnectorAudiences = p.ConnectorAudiences(sl)
	hasConnectorMemory := false
	for _, name := range sl.Blocks {
		b := p.Find(name)
		for _, text := range b.Audiences {
			audience, err := s.Expand(text)
			if err != nil {
				return errs.E(errs.Invalid, "submit run", "block %s: %w", name, err).WithField("params")
			}
			spec.Audiences, spec.TokenStep = append(spec.Audiences, audience), name
		}
		if b.UsesLLM() {
			mapsx.Set(&spec.Providers, name, b.Step.LLM.Provider)
			if sl.Requires.Memory == 0 { // the step's connections need as much memory as a connector
				spec.Needs.Memory += plan.ConnectorMemory
			}
		}
		if len(b.Egress) > 0 {
			spec.StepsConnect = true
			if err := addEgress(s, spec, b, b.Egress); err != nil {
				return err
			}
		}
		if !b.HasConnectorIn(sl) || slices.ContainsFunc(s.Inputs, func(in model.Input) bool { return in.Block == name }) {
			continue
		}
		if b.ReceivesPushes() && slices.ContainsFunc(p.Blocks, func(other plan.Block) bool { return other.URI == b.URI && other.Name != name }) {
			return errs.E(errs.Invalid, "submit run", "several sources have the URI %s", b.URI).WithHint("keep one of them, and read its rows with from=")
		}
		if !sl.List && hasLister(p, name) {
			spec.Listed = append(spec.Listed, name)
		}
		startsAfterResize := b.KeepsCopy() && !sl.Publish // see model.Spec.Resized
		if len(b.Connector.Hosts) > 0 && !startsAfterResize && (!hasConnectorMemory && !spec.StepsConnect || b.IsStaged()) && sl.Requires.Memory == 0 {
			spec.Needs.Memory += plan.ConnectorMemory
			hasConnectorMemory = true
		}
		if err := addEgress(s, spec, b, b.Connector.Hosts); err != nil {
			return err
		}
	}
	return nil
}

// addEgress expands the addresses that a block connects to and adds them to the slice's egress list.
func addEgress(s *model.Spec, spec *model.SliceSpec, b *plan.Block, addresses []string) error {
	for _, a := range addresses {
		address, err := s.Expand(a)
		if err != nil {
			return errs.E(errs.Invalid, "submit run", "block %s: %w", b.Name, err).WithField("params")
		}
		if _, _, err := net.SplitHostPort(address); err != nil { // only a parameter value can make it invalid
			return errs.E(errs.Invalid, "submit run", "block %s connects to %q, which is not HOST:PORT", b.Name, address).WithField("params").
				WithHint("check the parameter values used in %s", a)
		}
		spec.Egress = slicesx.AppendNew(spec.Egress, address)
	}
	return nil
}

// hasLister reports whether the plan has a slice that lists the contents of a source.
func hasLister(p *plan.Plan, source string) bool {
	return slices.ContainsFunc(p.Slices, func(sl plan.Slice) bool { return sl.List && sl.Blocks[0] == source })
}

func sliceSpec(p *plan.Plan, sl *plan.Slice, kinds map[string]plan.BlockKind) model.SliceSpec {
	r := sl.Requires
	out := model.SliceSpec{
		Name: sl.Name, Region: sl.Region,
		Needs:  scheduler.Resources{MilliCPU: r.MilliCPU, Memory: p.BaseMemory(sl), Disk: r.Disk},
		Labels: slices.Clone(r.Labels), Colocate: sl.Affinity.ColocateWith,
		Domain: sl.Affinity.Domain, Spread: sl.Affinity.SpreadNode, TimeSec: r.TimeSec,
	}
	for _, x := range sl.Secrets {
		out.Secrets = append(out.Secrets, model.SecretUse{Path: x.Path, Env: x.Env, File: x.File, Auth: x.Auth, Place: x.Pos.Place()})
	}
	if out.Needs.MilliCPU == 0 {
		out.Needs.MilliCPU = plan.DefaultMilliCPU
	}
	if l := sl.Affinity.Label; l != "" {
		out.Labels = append(out.Labels, l)
	}
	if r.GPUs > 0 {
		counts := map[string]int64{model.GPU: r.GPUs}
		if r.GPUType != "" {
			counts[model.GPU+"/"+r.GPUType] = r.GPUs
		}
		out.Needs.Named, out.Labels = scheduler.NamedOf(counts), append(out.Labels, feature.NodePipelineGPUs)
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

// AllowIdle lets a slice use idle CPUs if none of its blocks specifies cpu=. It checks each block instead of the
// slice's requirements. A block with cpu=0.1 can share a slice with blocks that specify nothing, and the slice's
// requirements then look as if no block had specified cpu=.
func AllowIdle(s *model.Spec, p *plan.Plan) {
	specifiesCPU := map[string]bool{}
	for i := range p.Blocks {
		specifiesCPU[p.Blocks[i].Name] = p.Blocks[i].Requires.MilliCPU > 0
	}
	for i, sl := range p.Slices {
		s.Slices[i].UsesIdle = sl.Requires.MilliCPU == 0 && !slices.ContainsFunc(sl.Blocks, func(b string) bool { return specifiesCPU[b] })
	}
}
