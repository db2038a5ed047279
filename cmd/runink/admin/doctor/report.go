package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
)

// reportTimeout allows for silent control nodes, also in a cluster with a time scale.
const reportTimeout = time.Minute

// Cluster returns the results of the cluster's own checks: its problems, the most severe first, and then the checks
// that passed.
func Cluster(ctx context.Context, api grpc.ClientConnInterface) []Finding {
	findings, _ := clusterFindings(ctx, api)
	return findings
}

func clusterFindings(ctx context.Context, api grpc.ClientConnInterface) (out []Finding, hasLeader bool) {
	replica, err := readStatus(ctx, api, v1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		f := findingFromError(health.ControlPlane, "", err)
		f.NextStep = cmp.Or(f.NextStep, "check that the address is correct (runink context list) and that the machine is running")
		return []Finding{f}, false
	}
	report, err := readReport(ctx, api, replica)
	if err != nil {
		return []Finding{findingFromError(health.ControlPlane, "", err)}, false
	}
	listed := map[string]bool{}
	for _, p := range report.Problems {
		out = append(out, findingFromProblem(p))
		listed[p.Check] = true
	}
	if !slices.ContainsFunc(out, func(f Finding) bool { return f.Name == health.ControlPlane && f.Result == Lacking }) {
		out = append(out, reachLeader(ctx, api))
		listed[health.ControlPlane] = true
	}
	if slices.Contains(report.Checks, health.Nodes) {
		report.Checks = append(report.Checks, health.Clocks) // a part of that check, with a released name
	}
	for _, name := range report.Checks {
		if !listed[name] {
			out = append(out, Finding{Name: name, Result: OK, Reason: "no problem found"})
		}
	}
	return out, report.Leader != ""
}

func readStatus(ctx context.Context, api grpc.ClientConnInterface, c v1.Consistency) (*v1.ClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, controlPlaneTimeout)
	defer cancel()
	return v1.NewClusterServiceClient(api).Status(ctx, &v1.ClusterStatusRequest{Consistency: c})
}

// reachLeader checks the path from this machine to the leader, which the cluster cannot check.
func reachLeader(ctx context.Context, api grpc.ClientConnInterface) Finding {
	before := time.Now()
	st, err := readStatus(ctx, api, v1.Consistency_CONSISTENCY_UNSPECIFIED)
	summary := fmt.Sprintf("%s responded for %s in %s: %d voting control nodes, %d of %d nodes ready", st.GetAnsweredBy(), st.GetName(),
		time.Since(before).Round(time.Millisecond), st.GetVoters(), st.GetNodesReady(), st.GetNodes())
	return findingFromError(health.ControlPlane, summary, err)
}

func readReport(ctx context.Context, api grpc.ClientConnInterface, replica *v1.ClusterStatusResponse) (*v1.HealthReport, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	report, err := v1.NewHealthServiceClient(api).Check(ctx, &v1.CheckHealthRequest{})
	if errors.Is(err, errs.Unimplemented) {
		return nil, cmp.Or(apiclient.CheckRelease(replica), err)
	}
	return report, err
}
