package runs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/mapsx"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
)

// lateReport is the delay from which accounting uses the node's time of an exit instead of the time of the report.
const lateReport = 2 * time.Second

func keyOf(s *apiv1.SliceStatus) lifecycle.AttemptKey {
	return lifecycle.AttemptKey{Run: s.Run, Slice: s.Slice, Epoch: s.Epoch}
}

func compareReports(a, b *lifecycle.SliceReport) int {
	return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(a.Slice, b.Slice), cmp.Compare(a.Epoch, b.Epoch))
}

// fromStatus converts an agent's slice status to a SliceReport.
func fromStatus(s *apiv1.SliceStatus, withFirstRows bool) lifecycle.SliceReport {
	r := lifecycle.SliceReport{
		Run: s.Run, Slice: s.Slice, Epoch: s.Epoch, Phase: s.Phase, Detail: s.Detail,
		Started: apiclient.Time(s.Started), Ended: apiclient.Time(s.Ended), Silent: s.Silent,
	}
	if e := s.Exit; e != nil {
		r.Exit = &model.Exit{Reason: e.Reason, Code: e.Code, Signal: e.Signal, Message: e.Message, Hint: e.Hint, Block: e.Block, Kind: e.Kind}
		if late := time.Duration(s.EndedAgoMs) * time.Millisecond; late > lateReport {
			r.Late = late
		}
		r.Exit.Usage = model.UsageOf(e.Usage)
		if x := e.Resize; x != nil {
			r.Resize = &slicechan.Resize{InputBytes: x.InputBytes, Unsplittable: x.Unsplittable, CostlyStep: x.CostlyStep}
		}
		if s.Tasks != nil {
			r.Tasks = &apiv1.TaskReport{Stages: s.Tasks.Stages, Slices: s.Tasks.Slices}
		}
	}
	for b, c := range s.Counts {
		mapsx.Init(&r.Counts)
		n := model.Count{In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, TopReason: c.Why, TopReasonRows: c.WhyRows, Measures: c.Measures, Snapshot: c.Snapshot}
		n.Usage = model.BlockUsage{BusyMicros: c.BusyMicros, Memory: c.Memory, Spilled: c.Spilled}
		if withFirstRows {
			n.FirstRows = c.FirstRows
		}
		r.Counts[b] = n
	}
	for _, p := range s.Parts {
		r.Parts = append(r.Parts, model.Part{Block: p.Block, Slice: s.Slice, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest, StagedBytes: p.StagedBytes, Held: p.Held})
	}
	return r
}

func toStatus(run string, s *model.NamedSlice) *apiv1.SliceStatus {
	out := &apiv1.SliceStatus{
		Run: run, Slice: s.Name, Epoch: s.Epoch, Phase: s.Phase, Detail: s.Detail,
		Started: apiclient.Timestamp(s.Started), Ended: apiclient.Timestamp(s.Ended), Counts: toCounts(s.Counts), Parts: toParts(s.Parts),
		Silent: s.EmptyLog,
	}
	if e := s.Exit; e != nil {
		out.Exit = &apiv1.SliceExit{Reason: e.Reason, Code: e.Code, Signal: e.Signal, Message: e.Message, Hint: e.Hint, Block: e.Block, Kind: e.Kind}
	}
	return out
}

func toCounts(in map[string]model.Count) map[string]*apiv1.BlockCount {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]*apiv1.BlockCount, len(in))
	for b, c := range in {
		out[b] = &apiv1.BlockCount{
			In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, Why: c.TopReason, WhyRows: c.TopReasonRows,
			BusyMicros: c.Usage.BusyMicros, Memory: c.Usage.Memory, Spilled: c.Usage.Spilled, Snapshot: c.Snapshot,
		}
	}
	return out
}

func toParts(in []model.Part) []*apiv1.OutputPart {
	var out []*apiv1.OutputPart
	for _, p := range in {
		out = append(out, &apiv1.OutputPart{Block: p.Block, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest, StagedBytes: p.StagedBytes})
	}
	return out
}

// toRun converts a run to its API form. summaryOnly omits the per-slice details, for lists.
func toRun(d *model.Cache, r barn.Reader, spec *model.Spec, st *model.State, rev uint64, summaryOnly bool) (*apiv1.Run, error) {
	out := &apiv1.Run{
		Id: spec.ID, Name: spec.Name, Herd: spec.Herd, Owner: spec.Owner, State: st.Phase, Reason: cmp.Or(st.Reason, st.WaitReason()), Hint: st.Hint,
		BundleDigest: spec.BundleDigest, Params: spec.Params,
		Submitted: apiclient.Timestamp(spec.Submitted), Started: apiclient.Timestamp(st.Started), Ended: apiclient.Timestamp(st.Ended), Revision: rev,
		Quality: QualityOf(st.Quality), Terms: termsOf(spec), Inputs: inputsOf(spec),
	}
	for _, o := range st.Outputs {
		ro := &apiv1.RunOutput{Block: o.Block, Uri: o.URI, Parts: toParts(o.Parts), External: spec.IsStaged(o.Block)}
		for _, p := range ro.Parts {
			ro.Rows += p.Rows
			ro.Bytes += cmp.Or(p.StagedBytes, p.Bytes)
			if ro.External { // The part is a manifest, which a client must not take for the rows.
				p.Digest = ""
			}
		}
		out.Outputs = append(out.Outputs, ro)
	}
	for i, reg := range st.Regions {
		out.Regions = append(out.Regions, &apiv1.RunRegion{Id: int32(i), Epoch: reg.Epoch, State: reg.Phase, Retries: int32(reg.Retries), Attempt: attemptOf(spec, st, i)})
		if st.Phase == model.RunPending && reg.LastReason != "" {
			out.Reason = "the previous attempt ended: " + reg.LastReason
		}
	}
	if spec.Trace != nil {
		out.TraceId = spec.Trace.ID
	}
	if p := spec.Program; p != nil {
		out.JobId, out.ArrayId = p.Task, arrayOf(p)
	}
	if summaryOnly {
		return out, nil
	}
	all, err := d.AllSlices(r, spec.ID)
	if err != nil {
		return nil, err
	}
	members := model.MembersByHost(all)
	all = model.Hosts(all)
	for i := range all {
		s := &all[i]
		slice := &apiv1.RunSlice{Name: s.Name, Node: s.Node, Address: s.Address, Status: toStatus(spec.ID, s), Members: members[s.Name]}
		if s.Role != slicechan.RoleFirst {
			slice.Role = string(s.Role)
		}
		if s.Role == slicechan.RoleWorker {
			out.Regions = append(out.Regions, workerRegion(s, slice))
		} else {
			out.Regions[s.Region].Slices = append(out.Regions[s.Region].Slices, slice)
		}
	}
	slices.SortFunc(out.Regions, func(a, b *apiv1.RunRegion) int { return cmp.Compare(a.Id, b.Id) })
	if spec.Trace != nil {
		if out.TraceUrl, err = spec.Trace.Link(r); err != nil {
			return nil, err
		}
	}
	out.Counts = toCounts(sumCounts(all))
	out.NotEnforced, err = notEnforced(d, r, spec, all)
	return out, err
}

// workerRegion returns the region of a worker. A worker that was stopped on request is done.
func workerRegion(s *model.NamedSlice, slice *apiv1.RunSlice) *apiv1.RunRegion {
	r := &apiv1.RunRegion{Id: int32(s.Region), Epoch: s.Epoch, State: model.RegionPlaced, Slices: []*apiv1.RunSlice{slice}}
	switch exited := s.Phase == model.SliceExited; {
	case exited && (s.Stop == "" || s.Stop == model.StopFailed):
		r.State = model.RegionFailed
	case exited:
		r.State = model.RegionDone
	case s.Stop != "":
		r.State = model.RegionStopping
	case s.Phase == model.SliceRunning:
		r.State = model.RegionRunning
	}
	return r
}

func inputsOf(spec *model.Spec) (all []*apiv1.RunInput) {
	for _, in := range spec.Uploads() {
		all = append(all, &apiv1.RunInput{Block: in.Block, Digest: in.Digest, Size: in.Size, File: in.File, Uri: in.URI})
	}
	return all
}

// termsOf returns the scheduling options, such as the QOS, that a pipeline requested, or nil if it requested none.
func termsOf(spec *model.Spec) *apiv1.RunTerms {
	t := spec.Terms
	if t == nil || !t.Pipeline || t.QOS == "" && t.Nice == 0 && t.Limit == 0 && len(spec.Dependencies) == 0 {
		return nil
	}
	return &apiv1.RunTerms{Qos: t.QOS, Nice: int32(t.Nice), TimeLimitSeconds: t.Limit, Dependencies: spec.Dependencies, AnyDependency: spec.AnyDependency}
}

func nodeTimesOf(s *apiv1.SliceStatus) *model.NodeTimes {
	t := s.GetTimes()
	out := &model.NodeTimes{
		Fetching: model.Nanos(t.GetFetching()), Fetched: model.Nanos(t.GetFetched()), FirstRow: model.Nanos(t.GetFirstRow()), Stored: model.Nanos(t.GetStored()),
		Started: cmp.Or(model.NanosOf(apiclient.Time(s.Started)), model.Nanos(t.GetLaunched())), Exited: model.NanosOf(apiclient.Time(s.Ended)), Blocks: map[string]model.BlockTimes{},
	}
	for name, b := range t.GetBlocks() {
		c := s.Counts[name]
		block := model.BlockTimes{Began: model.Nanos(b.GetBegan()), Ended: model.Nanos(b.GetEnded()), In: c.GetIn(), Out: c.GetOut()}
		for _, rows := range c.GetRejected() {
			block.Rejected += rows
		}
		out.Blocks[name] = block
	}
	return out
}

// notEnforced returns one line for each isolation guarantee that is not enforced for a run. The cause can be the
// cluster as a whole, or a node on which a slice of the run is or was placed.
func notEnforced(d *model.Cache, r barn.Reader, spec *model.Spec, sliceStates []model.NamedSlice) ([]string, error) {
	var out []string
	for i := range spec.Slices {
		if sl := &spec.Slices[i]; sl.SpreadWaived {
			out = append(out, fmt.Sprintf("slice %s: no dedicated node (spread=node) in a single-node cluster", sl.Name))
		}
	}
	var nodes []string
	for i := range sliceStates {
		if n := sliceStates[i].Node; n != "" && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	for _, n := range nodes {
		ns, _, err := d.Node(r, n)
		if err != nil {
			return nil, err
		}
		for _, guarantee := range ns.NotEnforced {
			out = append(out, "node "+n+": "+guarantee)
		}
	}
	return out, nil
}
