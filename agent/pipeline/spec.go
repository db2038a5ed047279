package pipeline

import (
	"net"
	"strconv"
	"time"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

func (t pipelineSlice) spec(assignment *apiv1.SliceAssignment) *slicechan.Spec {
	return &slicechan.Spec{
		Run: assignment.Key.Run, Slice: assignment.Key.Slice, Epoch: assignment.Key.Epoch, Region: int(assignment.Region),
		Herd: assignment.Herd, Node: t.node.Name(), Params: assignment.Params, Rereads: assignment.Rereads,
		MilliCPU: engineCPU(assignment), Memory: engineMemory(assignment), TimeScale: t.runner.TimeScale,
		SealKey: assignment.SealKey, Publish: assignment.Publish, Abort: assignment.Abort, List: assignment.List, Mask: assignment.Mask, Stream: assignment.Stream, Copies: assignment.Copies,
		Scaling: scalingOf(assignment), Members: membersOf(assignment),
	}
}

// membersOf returns the slices that share the process, each with the resources that it would get alone.
func membersOf(assignment *apiv1.SliceAssignment) (members []slicechan.Member) {
	for _, m := range assignment.Members {
		memory := withoutConnectors(m.GetLimits().GetMemory(), m.Connectors)
		members = append(members, slicechan.Member{Slice: m.Slice, Memory: memory, MilliCPU: usableCPU(m.GetLimits().GetMilliCpu(), assignment.IdleMilliCpu, memory)})
	}
	return members
}

// engineMemory returns the share of the slice's memory that its main process may use. The rest is for connectors.
func engineMemory(assignment *apiv1.SliceAssignment) (memory int64) {
	if len(assignment.Members) == 0 {
		return withoutConnectors(assignment.GetLimits().GetMemory(), assignment.Egress != nil && !assignment.Egress.Steps)
	}
	for _, m := range membersOf(assignment) {
		memory += m.Memory
	}
	return memory
}

func withoutConnectors(memory int64, hasConnectors bool) int64 {
	if !hasConnectors {
		return memory
	}
	return max(memory-plan.ConnectorMemory, memory/4)
}

// configureEdges fills in the address or descriptor of each edge. An edge between two slices on this node is a
// socketpair. Any other edge goes through the slice's network.
func (t pipelineSlice) configureEdges(assignment *apiv1.SliceAssignment, spec *slicechan.Spec, ls *keeper.LaunchSpec, numFiles int) error {
	for _, e := range assignment.Edges {
		end := slicechan.Edge{ID: int(e.Id), Out: e.Out, Peer: e.PeerSlice, Members: e.PeerMembers}
		if e.PeerNode == t.node.Name() {
			ls.LocalEdges = append(ls.LocalEdges, keeper.LocalEdge{ID: int(e.Id), Peer: e.PeerSlice})
			end.FD = keeper.EdgeFD(numFiles, len(ls.LocalEdges)-1)
		} else {
			host := assignment.Address
			if e.Out {
				host = e.PeerAddress
			}
			end.Address = net.JoinHostPort(host, strconv.Itoa(nodecfg.PortEdge))
		}
		spec.Edges = append(spec.Edges, end)
	}
	n, ok, err := t.Link(assignment)
	if ok {
		ls.Net = n
	}
	return err
}

// Each engine thread holds chunks of rows, and may have a connector process with threads of its own. Idle CPUs must
// not push a slice over its memory or process limit.
const (
	memoryPerIdleCPU = 128 << 20
	pidsPerCPU       = 8
)

// engineCPU returns the CPU capacity, in millicores, that determines how many threads the slice's process starts.
func engineCPU(assignment *apiv1.SliceAssignment) int64 {
	reserved := assignment.GetLimits().GetMilliCpu()
	if len(assignment.Members) == 0 {
		return usableCPU(reserved, assignment.IdleMilliCpu, engineMemory(assignment))
	}
	var threads int64
	for _, m := range membersOf(assignment) {
		threads += (m.MilliCPU + 999) / 1000
	}
	return max(reserved, min(assignment.IdleMilliCpu, 1000*threads))
}

func usableCPU(reserved, idle, memory int64) int64 {
	return max(reserved, min(idle, 1000*(memory/memoryPerIdleCPU)))
}

func (t pipelineSlice) launchSpec(assignment *apiv1.SliceAssignment, spec *slicechan.Spec, bundle string) *keeper.LaunchSpec {
	ls := workload.NewLaunchSpec(t.ID(), assignment, bundle)
	ls.Args = []string{"", "slice"} // Launch chooses the binary
	ls.Env = []string{"HOME=/tmp", "TMPDIR=/tmp", "PATH=/bundle/bin", "RUNINK_RUN=" + assignment.Key.Run, "RUNINK_SLICE=" + assignment.Key.Slice}
	for k, v := range slicechan.RuntimeEnv(engineCPU(assignment), engineMemory(assignment)) {
		ls.Env = append(ls.Env, k+"="+v)
	}
	if n := int64(len(assignment.Members)); n > 0 {
		ls.Limits.Pids, ls.Limits.TmpBytes = n*keeper.DefaultPids, n*keeper.DefaultTmpBytes
	}
	if spec.Scratch == nil && workload.SharesTasks(assignment) {
		// The shuffle files may be in /tmp, so it must grow when the run gets more memory. The tasks need the other half.
		ls.Limits.TmpBytes = max(ls.Limits.TmpBytes, keeper.DefaultTmpBytes, engineMemory(assignment)/2)
	}
	if pids := engineCPU(assignment) / 1000 * pidsPerCPU; pids > max(ls.Limits.Pids, keeper.DefaultPids) {
		ls.Limits.Pids = pids
	}
	ls.TimeLimit = time.Duration(assignment.TimeLimitSeconds) * time.Second
	return ls
}
