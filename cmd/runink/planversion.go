package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// planVersionFlag is the value of --plan-version, or 0.
type planVersionFlag int

func (f *planVersionFlag) String() string { return strconv.Itoa(int(*f)) }
func (f *planVersionFlag) Type() string   { return "int" }

func (f *planVersionFlag) Set(text string) error {
	version, err := strconv.Atoi(text)
	if err != nil || version < compile.MinPlanLimit || version > plan.Version {
		return fmt.Errorf("specify a version from %d to %d", compile.MinPlanLimit, plan.Version)
	}
	*f = planVersionFlag(version)
	return nil
}

func addPlanVersionFlag(c *cobra.Command) {
	c.Flags().Var(new(planVersionFlag), "plan-version", "newest plan version to compile to; nodes of release 0.4 need 4")
}

// withPlanLimit returns the command's context with the limit of --plan-version, or else with ofCluster, which may be nil.
func withPlanLimit(c *cobra.Command, ofCluster compile.PlanLimit) context.Context {
	if !c.Flags().Changed("plan-version") {
		return compile.WithPlanLimit(c.Context(), ofCluster)
	}
	return compile.WithPlanLimit(c.Context(), func(context.Context) (int, error) { return c.Flags().GetInt("plan-version") })
}

// planLimitOf asks a cluster for the newest plan version that it accepts.
func planLimitOf(api *apiclient.Client) compile.PlanLimit {
	return func(ctx context.Context) (int, error) {
		status, err := v1.NewClusterServiceClient(api).Status(ctx, &v1.ClusterStatusRequest{})
		if err != nil {
			return 0, errs.Wrap("get the cluster's plan version", err)
		}
		if !feature.PlanVersion5.In(uint16(status.GetStateVersion())) {
			return compile.MinPlanLimit, nil
		}
		return plan.Version, nil
	}
}

// planLimitIfReachable is planLimitOf for a command that also works without a cluster.
func planLimitIfReachable(c *cobra.Command) compile.PlanLimit {
	return func(ctx context.Context) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 4*catalogTimeout)
		defer cancel()
		limit, err := configuredPlanLimit(clibase.WithContext(ctx, c))
		if err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "note: assuming that the cluster runs plan version %d (use --plan-version to choose): %v\n", plan.Version, err)
			return plan.Version, nil
		}
		return limit, nil
	}
}

func configuredPlanLimit(c *cobra.Command) (int, error) {
	if online, err := usesCluster(c); !online {
		return plan.Version, err
	}
	api, err := dialAPI(c)
	if err != nil {
		return 0, err
	}
	defer api.Close()
	return planLimitOf(api)(c.Context())
}
