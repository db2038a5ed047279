package runs

import (
	"context"
	"maps"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// desired computes the node's complete desired state from the current state of Barn. Only the writer goroutine calls
// it, immediately before sending the result.
//
// To stop a slice, desired omits it from the result, and the agent then reports the slice's exit. If this session
// never assigned the slice and the agent did not list it in its Hello, the slice never started and the agent has no
// exit to report. desired then reports the exit on the agent's behalf.
//
// desired must read the acknowledged exits (acked) before it reads Barn. An exit is recorded in Barn before it is
// added to acked, so a view taken afterwards never shows an acknowledged slice as placed. If desired read Barn
// first, one message could both acknowledge a slice's exit and assign the slice. The agent would then forget the
// slice and start it again.
func (s *session) desired(ctx context.Context) (*apiv1.DesiredState, error) {
	s.mu.Lock()
	acked, ackedTo := slices.Clone(s.acked), s.ackedTo
	s.mu.Unlock()
	v, err := s.t.m.localView(ctx)
	if err != nil {
		return nil, err
	}
	d := &apiv1.DesiredState{Revision: v.Index()}
	herds := map[string]scheduler.Resources{}
	err = barn.Each(v, model.PlacedPrefix+s.node+"/", func(key string, p model.Placed) error {
		_, run, name := model.SplitPlaced(key)
		k := lifecycle.AttemptKey{Run: run, Slice: name, Epoch: p.Epoch}
		if p.Boot != s.boot {
			return nil // placed in an earlier boot; its loss or result is being recorded
		}
		if p.Stop {
			if !s.agentKnows[k] {
				s.addReport(&apiv1.StatusReport{Slices: []*apiv1.SliceStatus{{
					Run: run, Slice: name, Epoch: p.Epoch, Phase: model.SliceExited,
					Exit: &apiv1.SliceExit{Reason: model.ExitKilled, Message: "stopped before it was started"},
				}}})
			}
			return nil
		}
		a, err := s.assignment(v, run, name, p)
		if err != nil {
			return err
		}
		s.agentKnows[k] = true
		herds[a.Herd] = herds[a.Herd].Plus(p.Needs)
		d.Slices = append(d.Slices, a)
		return nil
	})
	if err != nil {
		return nil, err
	}
	ns, _, err := s.t.m.tables.Node(v, s.node)
	if err != nil {
		return nil, err
	}
	for _, a := range d.Slices {
		a.HerdLimits = herds[a.Herd].API()
		shares := int64(max(len(a.Members), 1))
		a.IdleMilliCpu = min(min(a.IdleMilliCpu, ns.Capacity.MilliCPU)*shares, ns.Capacity.MilliCPU)
	}
	retentionSettings, err := retention.Read(v)
	if err != nil {
		return nil, err
	}
	receiver, err := model.LogReceiver(v)
	if err != nil {
		return nil, err
	}
	d.Drain, d.AcknowledgedTo, d.LogBytes, d.LogReceiver = ns.Draining, ackedTo, retentionSettings.LogBytes, receiver.Address
	d.LogReceiverCa = receiver.CA
	d.SubmitHost = ns.IsSubmitHost()
	purge, _ := v.Get(model.PurgeKey)
	d.Purge = purge.Rev
	for _, k := range acked {
		d.Acknowledged = append(d.Acknowledged, &apiv1.SliceKey{Run: k.Run, Slice: k.Slice, Epoch: k.Epoch})
	}
	return d, s.t.peers.addTo(ctx, s, d)
}

func (s *session) assignment(v barn.View, run, name string, p model.Placed) (*apiv1.SliceAssignment, error) {
	spec, err := s.t.m.tables.Spec(v, run)
	if err != nil {
		return nil, err
	}
	sl := spec.Process(name, p.Members)
	a := &apiv1.SliceAssignment{
		Key:    &apiv1.SliceKey{Run: run, Slice: name, Epoch: p.Epoch},
		Region: int32(p.Region), Herd: p.Herd, BundleDigest: spec.BundleDigest, Address: p.Address,
		Limits: p.Needs.API(), TimeLimitSeconds: sl.TimeSec, Params: spec.Params, Outputs: sl.Sinks,
		SealKey: spec.SealKey, Mask: spec.Mask, MaskKey: spec.MaskKey, Gpus: p.GPUs, Stream: spec.Stream != nil && sl.List == "",
	}
	if p.Program {
		return a, s.addJobConfig(v, spec, p, a)
	}
	if a.Scaling, err = s.scalingOf(v, spec, p); err != nil {
		return nil, err
	}
	if a.Stream {
		a.Copies = spec.Stream.Copies
	} else if a.ScratchInStore, err = artifacts.KeepsScratch(v); err != nil {
		return nil, err
	}
	a.HoldsParts = a.Scaling != nil
	if sl.UsesIdle {
		if a.IdleMilliCpu, err = s.t.idle.limit(v, s.t.m.cfg.Directory, p.Herd); err != nil {
			return nil, err
		}
	}
	for _, x := range sl.Secrets {
		a.Secrets = append(a.Secrets, &apiv1.SecretUse{Path: x.Path, Env: x.Env, File: x.File, Auth: x.Auth})
	}
	if err := s.addConnectorConfig(v, spec, sl, a); err != nil {
		return nil, err
	}
	for _, b := range sl.Sources {
		for _, in := range spec.Inputs {
			if in.Block == b {
				a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: b, Digest: in.Digest, Size: in.Size, Uri: in.URI})
			}
		}
	}
	for _, read := range spec.TableReads {
		if slices.Contains(sl.Sources, read.Block) {
			a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: read.Block, Uri: read.URI(), Table: true})
		}
	}
	for _, block := range spec.AnnotationSources(sl) {
		a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: block, Uri: plan.AnnotationsURI, Table: true})
	}
	a.List, a.System, a.Rereads = sl.List, sl.System, spec.Reread && spec.Stream == nil
	if sl.Resume && !spec.Reread {
		st, err := s.t.m.tables.State(v, run)
		if err != nil {
			return nil, err
		}
		if position := st.StartPositions[sl.List]; position.Digest != "" {
			a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: sl.List, Digest: position.Digest, Size: position.Size, Listing: true})
		}
	}
	for _, b := range sl.Listed {
		lister, _, err := s.t.m.tables.Slice(v, run, spec.Lister(b).Name)
		if err != nil {
			return nil, err
		}
		for _, p := range lister.Parts {
			a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: b, Digest: p.Digest, Size: p.Bytes, Listing: true})
		}
	}
	if p.Role != "" && p.Role != slicechan.RoleFirst { // Its rows pass through shuffle files instead of edges.
		a.Outputs = slices.Concat(a.Outputs, spec.ManifestOutputs(sl))
		return a, nil
	}
	if !spec.Linked {
		a.Edges, err = pairwiseEdgesOf(&s.t.m.tables, v, spec, name)
		return a, err
	}
	addMembers(spec, p.Members, a)
	a.Edges, err = linksOf(&s.t.m.tables, v, spec, name)
	return a, err
}

// addJobConfig adds the signals, peers and egress rules of a batch job's slice to its assignment.
func (s *session) addJobConfig(v barn.View, spec *model.Spec, p model.Placed, a *apiv1.SliceAssignment) error {
	a.Job = true
	if p.Outage.Seconds > 0 {
		a.Outage = &apiv1.OutagePolicy{Fenced: p.Outage.Fenced, GraceMs: p.Outage.Grace(s.timing().Lease).Milliseconds()}
	}
	a.Suspended, a.TimeLimitSeconds = p.Suspension.Since != 0, p.Suspension.Extend(a.TimeLimitSeconds)
	a.Limits.MilliCpu += p.LentMilliCPU
	for _, x := range p.Signals {
		a.Signals = append(a.Signals, &apiv1.ProgramSignal{Seq: x.Seq, Number: x.Number, Script: x.Script, Steps: x.Steps})
	}
	for i := range spec.Slices {
		if name := spec.Slices[i].Name; name != a.Key.Slice {
			peer, _, err := s.t.m.tables.Slice(v, spec.ID, name)
			if err != nil {
				return err
			}
			a.JobPeers = append(a.JobPeers, peer.Address)
		}
	}
	allowed, err := s.egressRules(v, spec.Herd)
	if len(allowed) > 0 {
		a.Egress = &apiv1.Egress{Allowed: allowed}
	}
	return err
}

func (s *session) egressRules(v barn.View, herd string) (allowed []string, err error) {
	rules, err := s.t.m.cfg.Directory.Egress(v, herd)
	for _, r := range rules {
		allowed = append(allowed, string(r))
	}
	return allowed, err
}

// addConnectorConfig adds the slice's egress rules to its assignment, and the parts to publish if the slice is a
// publisher.
func (s *session) addConnectorConfig(v barn.View, spec *model.Spec, sl *model.SliceSpec, a *apiv1.SliceAssignment) error {
	if len(sl.Egress)+len(sl.Providers) > 0 {
		allowed, err := s.egressRules(v, spec.Herd)
		if err != nil {
			return err
		}
		a.Egress = &apiv1.Egress{Hosts: sl.Egress, Steps: sl.StepsConnect || len(sl.Egress) == 0, Allowed: allowed}
	}
	if sl.Publish == "" {
		return nil
	}
	a.Publish = sl.Publish
	if sl.OwnsFiles {
		a.Params = withInputs(a.Params, spec.Inputs)
	}
	st, err := s.t.m.tables.State(v, spec.ID)
	if err != nil {
		return err
	}
	a.Abort = st.Abort != nil && st.Abort.IsDiscarding
	if st.Phase == model.RunPublishing && sl.DeadLetter != "" {
		a.Outputs = []string{sl.DeadLetter}
	}
	parts, discards, err := s.t.m.partsToPublish(v, spec, &st, sl.Publish)
	a.Abort = a.Abort || discards
	for _, p := range parts {
		a.Inputs = append(a.Inputs, &apiv1.InputFile{Block: p.Block, Digest: p.Digest, Size: p.Bytes, Rows: p.Rows})
	}
	return err
}

// withInputs adds plan.ParamInputs to a copy of params, so that runs with another --input keep each other's files.
func withInputs(params map[string]string, inputs []model.Input) map[string]string {
	all := map[string]string{}
	maps.Copy(all, params)
	for _, in := range inputs {
		all[plan.ParamInputs] += in.URI + "\n"
	}
	return all
}

// partsToPublish returns the inputs of a sink's publisher, which has none before the commit. discards is true if they
// are a copy that replaces what tasks may have staged.
func (m *Manager) partsToPublish(r barn.Reader, spec *model.Spec, st *model.State, sink string) (parts []model.Part, discards bool, _ error) {
	i := slices.IndexFunc(st.Outputs, func(o model.Output) bool { return o.Block == sink })
	if i < 0 {
		return nil, false, nil
	}
	manifest, err := m.tables.Manifest(r, spec, sink)
	if err != nil || manifest.Bytes > 0 {
		return []model.Part{manifest}, false, err
	}
	return st.Outputs[i].Parts, spec.KeepsCopy(sink) && spec.MayHaveStaged(st, sink), nil
}
