package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/project"
)

// newProjectRunner compiles the project for this machine or for the cluster.
func newProjectRunner(c *cobra.Command, o *openedProject, f runFlags) (_ projectRunner, release func(), _ error) {
	if f.local {
		if err := checkLocalFlags(c); err != nil {
			return nil, nil, err
		}
		if _, err := clibase.SecretFlags(f.secrets); err != nil {
			return nil, nil, err
		}
		err := o.Compile(c.Context(), o.Pipelines, project.Options{Existing: compile.LocalTables(o.Root)})
		return &localRunner{c, o, f.secrets}, func() {}, err
	}
	if len(f.secrets) > 0 {
		return nil, nil, badUsage(c, "--secret requires --local, because cluster runs use the herd's secrets")
	}
	api, err := o.dialTarget(c)
	if err != nil {
		return nil, nil, err
	}
	deployed, err := v1.NewScheduleServiceClient(api).List(c.Context(), &v1.ListSchedulesRequest{Herd: o.Target.Herd})
	if err == nil {
		err = o.compileInCluster(c, api, o.Target.Fallback)
	}
	if err != nil {
		api.Close()
		return nil, nil, err
	}
	f.herd = o.Target.Herd
	return &clusterRunner{
		c: c, api: api, flags: f, schedules: deployed.Schedules, isWritten: map[string]bool{}, fallback: o.Target.Fallback, tables: herdTables{clusterTables{api: api}},
	}, func() { api.Close() }, nil
}

// localRunner runs pipelines on this machine, with the tables in the project's directory.
type localRunner struct {
	c       *cobra.Command
	project *openedProject
	secrets []string
}

func (r *localRunner) prepare(x *project.Pipeline, first map[string]string) (runOnce, error) {
	p, file := x.Plan(), r.project.shownPath(x)
	secrets, err := localSecrets(p.WithBaseDir(filepath.Dir(file)), usedSecrets(p, r.secrets), os.LookupEnv)
	if err != nil {
		return nil, err
	}
	if _, err := clibase.ResolveParams(p, first); err != nil {
		return nil, err
	}
	return func(params map[string]string, into *pipelineOutcome) error {
		params, err := clibase.ResolveParams(p, params)
		if err != nil {
			return err
		}
		res, err := runBatch(r.c, localBatch{plan: p, file: file, dir: x.Result.Dir, params: params, secrets: secrets, warned: x.Result.SourceWarnings})
		if err != nil {
			return err
		}
		for _, output := range res.Outputs {
			into.addOutput(p, output.Block, output.Rows)
		}
		for _, count := range res.Counts {
			for _, rows := range count.Rejected {
				into.Rejected += rows
			}
		}
		return nil
	}, nil
}

// clusterRunner submits each run, and waits for it.
type clusterRunner struct {
	c         *cobra.Command
	api       *apiclient.Client
	flags     runFlags
	schedules []*v1.Schedule
	isWritten map[string]bool // by table, for the pipelines that have been prepared
	fallback  string
	tables    herdTables
}

func (r *clusterRunner) prepare(x *project.Pipeline, first map[string]string) (runOnce, error) {
	p := x.Plan()
	if err := r.useFallback(p); err != nil {
		return nil, err
	}
	r.warnOfSecondRun(p)
	request, err := r.upload(x, first)
	if err != nil {
		return nil, err
	}
	readsPartitionFile := p.Partitioned != nil && adaptForSchedule(p, map[string]string{}, nil) != nil
	return func(params map[string]string, into *pipelineOutcome) (err error) {
		if readsPartitionFile {
			if request, err = r.upload(x, params); err != nil {
				return err
			}
		}
		request.RequestId, request.Params = apiclient.NewRequestID(), params
		return r.submit(p, request, into)
	}, nil
}

func (r *clusterRunner) upload(x *project.Pipeline, params map[string]string) (*v1.SubmitRunRequest, error) {
	open := func() (*bundleFile, error) {
		return temporaryBundle(func(out string) (*builtBundle, error) {
			return buildPlan(r.c.Context(), r.c.ErrOrStderr(), x.Result, x.Plan(), out, r.flags.archs)
		})
	}
	flags := r.flags
	flags.params = nil
	return prepareBundle(r.c, r.api, x.Result.Dir, open, flags, func(_ *plan.Plan, to, _ map[string]string) error {
		maps.Copy(to, params)
		return nil
	})
}

// warnOfSecondRun warns if an earlier pipeline of this command starts the pipeline's schedule. An append would then add its rows twice.
func (r *clusterRunner) warnOfSecondRun(p *plan.Plan) {
	for _, s := range r.schedules {
		if s.Name == p.Name && s.State == "active" && slices.ContainsFunc(s.On, func(table string) bool { return r.isWritten[table] }) {
			eprintf(r.c, "warning: %s runs twice, because its schedule starts it too; to avoid that, do not select it\n", p.Name)
		}
	}
	for _, table := range p.ManagedTables(plan.KindSink) {
		r.isWritten[table] = true
	}
}

func (r *clusterRunner) submit(p *plan.Plan, request *v1.SubmitRunRequest, into *pipelineOutcome) error {
	run, err := submitRun(r.c, r.api, request)
	if err != nil {
		return err
	}
	into.Runs = append(into.Runs, run.Id)
	waitsFor := ""
	run, err = followRun(r.c.Context(), r.api, run.Id, func(now *v1.Run) error {
		if now.State == "pending" && now.Reason != "" && now.Reason != waitsFor {
			waitsFor = now.Reason
			eprintf(r.c, "%s: run %s is pending: %s\n", p.Name, now.Id, now.Reason)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := runError(run); err != nil {
		return err
	}
	for _, output := range run.Outputs {
		into.addOutput(p, output.Block, output.Rows)
	}
	for _, region := range run.Regions {
		for _, slice := range region.Slices {
			_, rejected := sliceRows(slice.Status.GetCounts())
			into.Rejected += rejected
		}
	}
	return nil
}
