package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
)

func newPsCmd() *cobra.Command {
	var herd, state string
	var all, rejected bool
	var limit int
	c := &cobra.Command{
		Use:   "ps [RUN]",
		Short: "List runs, or show the slices of one run",
		Long: `Without an argument, list active runs, newest first. --all includes finished runs.
With a run ID, show each of the run's slices with its node and progress.`,
		Example: `  runink ps --all --herd analytics
  runink ps 1hkz3v0c8q2m4x7a`,
		Args: atMostOneArg("run"),
		RunE: withAPI(func(c *clusterCmd) error {
			if state != "" {
				if err := clibase.OneOf("--state", state, "pending", "running", "committing", "succeeded", "failed", "cancelled"); err != nil {
					return err
				}
			}
			cl := v1.NewRunServiceClient(c)
			if len(c.args) == 1 {
				return emitReply(c, cl.Get, &v1.GetRunRequest{Id: c.args[0]}, func(w io.Writer, r *v1.Run) {
					if rejected {
						printRejected(w, r)
						return
					}
					printRun(w, r)
				})
			}
			if limit < 0 {
				return badInput(c, "%d is negative", limit).WithField("--limit").WithHint("specify a number of runs, or omit the flag")
			}
			req := &v1.ListRunsRequest{Herd: herd, State: state, Live: !all && state == ""}
			if limit == 0 && !req.Live {
				limit = 100
			}
			resp, err := fetchRuns(c.Context(), cl, req, limit)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "RUN", "NAME", "HERD", "STATE", "SUBMITTED", "TOOK", "REASON")
				for _, r := range resp.Runs {
					row(w, r.Id, r.Name, r.Herd, r.State, formatTime(r.Submitted), runDuration(r), reasonOf(r))
				}
			})
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	addHerdFilter(c, &herd)
	c.Flags().StringVar(&state, "state", "", "filter by state: pending, running, committing, succeeded, failed, cancelled")
	c.Flags().IntVar(&limit, "limit", 0, "maximum number of runs (default: 100 with --all or --state, otherwise unlimited)")
	c.Flags().BoolVarP(&all, "all", "a", false, "include finished runs")
	c.Flags().BoolVar(&rejected, "rejected", false, "show a run's rejected rows by block and reason")
	return c
}

// runsPerPage is the maximum number of runs in one response.
const runsPerPage = 500

// fetchRuns returns up to limit runs, newest first, or all matching runs if limit is 0.
func fetchRuns(ctx context.Context, cl v1.RunServiceClient, req *v1.ListRunsRequest, limit int) (*v1.ListRunsResponse, error) {
	all := &v1.ListRunsResponse{}
	for {
		req.Limit = runsPerPage
		if limit > 0 {
			req.Limit = int32(min(runsPerPage, limit-len(all.Runs)))
		}
		page, err := cl.List(ctx, req)
		if err != nil {
			return nil, err
		}
		all.Runs = append(all.Runs, page.Runs...)
		if len(page.Runs) < int(req.Limit) || limit > 0 && len(all.Runs) == limit {
			return all, nil
		}
		req.Before = page.Runs[len(page.Runs)-1].Id
	}
}
