package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/units"
)

// Node checks a node using the control plane's information about it.
func Node(ctx context.Context, api *apiclient.Client, name string) ([]Finding, error) {
	n, err := v1.NewNodeServiceClient(api).Get(ctx, &v1.GetNodeRequest{Name: name})
	if err != nil {
		return nil, err
	}
	st, err := v1.NewClusterServiceClient(api).Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	report, err := readReport(ctx, api, st)
	if err != nil {
		return nil, err
	}
	return nodeChecks(n, st, report.Problems), nil
}

// nodeFindings returns a node's problems under the names that `doctor --node` has released. That command asks whether
// the node is fully in service, so it also fails for states and duties that are only warnings for the cluster.
func nodeFindings(n *v1.Node, problems []*v1.HealthProblem) (out []Finding) {
	const state = "state"
	for _, p := range problems {
		if p.Node != n.Name {
			continue
		}
		f := findingFromProblem(p)
		switch p.Check {
		case health.Nodes:
			f.Name = state
			f.Result = Lacking
		case health.Duties:
			f.Name = p.Subject
			f.Result = Lacking
		case health.ControlPlane:
			f.Name = state
		case health.Clocks:
			f.Name = "clock"
		}
		out = append(out, f)
	}
	if !slices.ContainsFunc(out, func(f Finding) bool { return f.Name == state }) {
		out = slices.Insert(out, 0, Finding{Name: state, Result: OK, Reason: n.State})
	}
	return out
}

func nodeChecks(n *v1.Node, leader *v1.ClusterStatusResponse, problems []*v1.HealthProblem) []Finding {
	runsSlices := n.GetRole() != string(nodecfg.RoleControl)
	out := nodeFindings(n, problems)
	var gaps []string
	for _, entry := range n.GetNotEnforced() {
		if reason, ok := strings.CutPrefix(entry, nodecfg.NoEncryption); ok {
			out = append(out, Finding{Name: "encryption", Result: NotEnforced, Reason: reason})
		} else if reason, ok := strings.CutPrefix(entry, nodecfg.NoEDACPrefix); ok {
			out = append(out, Finding{Name: "memory errors", Result: NotEnforced, Reason: reason})
		} else {
			gaps = append(gaps, entry)
		}
	}
	if len(gaps) == 0 && n.GetBootId() != "" {
		out = append(out, Finding{Name: "isolation", Result: OK, Reason: "everything is enforced"})
	}
	if n.GetBootId() == "" && runsSlices {
		out = append(out, Finding{Name: "isolation", Result: Unknown, Reason: "the agent has never reported"})
	}
	for _, entry := range gaps {
		name, reason, hasReason := strings.Cut(entry, ": ")
		if !hasReason {
			reason = "not enforced"
		}
		out = append(out, Finding{Name: name, Result: Lacking, Reason: reason, NextStep: "run `runink doctor --for node` on the machine for details"})
	}
	version := Finding{Name: "version", Result: OK, Reason: describeVersion(n.GetVersion(), n.GetImageDigest())}
	switch {
	case n.GetVersion() == "":
		version.Result, version.Reason = Unknown, "the agent has not reported a version"
	case n.GetVersion() != leader.GetVersion() || n.GetImageDigest() != leader.GetImageDigest():
		version.Result = Unknown
		version.NextStep = fmt.Sprintf("control node %s runs a different version: %s", leader.GetAnsweredBy(), describeVersion(leader.GetVersion(), leader.GetImageDigest()))
	}
	out = append(out, version)
	if runsSlices {
		used, total := n.GetAllocated(), n.GetCapacity()
		capacity := Finding{Name: "capacity", Result: OK, Reason: fmt.Sprintf("cpu %s/%s, memory %s/%s",
			units.CPU(used.GetMilliCpu()), units.CPU(total.GetMilliCpu()), units.Size(used.GetMemory()), units.Size(total.GetMemory()))}
		if total.GetMilliCpu() == 0 || total.GetMemory() == 0 {
			capacity.Result, capacity.NextStep = Lacking, "the agent reports no capacity for slices: either the machine is too small or the agent has never reported"
		}
		out = append(out, capacity)
	}
	for i := range out {
		out[i].Group = n.GetName()
	}
	return out
}

// describeVersion describes a node's version and image, either of which may be unknown.
func describeVersion(version, image string) string {
	if version != "" && image != "" {
		return version + ", image " + image
	}
	return cmp.Or(version, image)
}
