package main

import (
	"context"
	"fmt"
	"strconv"
	"sync"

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

// planSupport is what a cluster can run.
type planSupport struct {
	version   int
	runsTasks bool
}

// supportLookup returns the planSupport of a command's cluster.
type supportLookup func(context.Context) (planSupport, error)

// withPlanLimit returns the command's context with the limit of --plan-version, or else with that of the cluster. lookup
// is called at most once, and may be nil.
func withPlanLimit(c *cobra.Command, lookup supportLookup) context.Context {
	if c.Flags().Changed("plan-version") {
		lookup = func(context.Context) (planSupport, error) {
			version, err := c.Flags().GetInt("plan-version")
			return planSupport{version, version > compile.MinPlanLimit}, err
		}
	}
	if lookup == nil {
		return c.Context()
	}
	support := sync.OnceValues(func() (planSupport, error) { return lookup(c.Context()) })
	ctx := compile.WithPlanLimit(c.Context(), func(context.Context) (int, error) {
		s, err := support()
		return s.version, err
	})
	return compile.WithTaskCheck(ctx, func(context.Context) (bool, error) {
		s, err := support()
		return s.runsTasks, err
	})
}

// planLimitOf asks a cluster for the newest plan version that it accepts.
func planLimitOf(api *apiclient.Client) supportLookup {
	return func(ctx context.Context) (planSupport, error) {
		status, err := v1.NewClusterServiceClient(api).Status(ctx, &v1.ClusterStatusRequest{})
		if err != nil {
			return planSupport{}, errs.Wrap("get the cluster's plan version", err)
		}
		if !feature.PlanVersion5.In(uint16(status.GetStateVersion())) {
			return planSupport{version: compile.MinPlanLimit}, nil
		}
		return planSupport{plan.Version, status.GetRunsTasks()}, nil
	}
}

// planLimitIfReachable is planLimitOf for a command that also works without a cluster.
func planLimitIfReachable(c *cobra.Command) supportLookup {
	return func(ctx context.Context) (planSupport, error) {
		ctx, cancel := context.WithTimeout(ctx, 4*catalogTimeout)
		defer cancel()
		support, err := configuredPlanLimit(clibase.WithContext(ctx, c))
		if err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "note: assuming that the cluster runs plan version %d (use --plan-version to choose): %v\n", plan.Version, err)
			return planSupport{plan.Version, true}, nil
		}
		return support, nil
	}
}

func configuredPlanLimit(c *cobra.Command) (planSupport, error) {
	if online, err := usesCluster(c); !online {
		return planSupport{version: plan.Version}, err
	}
	api, err := dialAPI(c)
	if err != nil {
		return planSupport{}, err
	}
	defer api.Close()
	return planLimitOf(api)(c.Context())
}
