package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newPsCmd() *cobra.Command {
	var herd, state string
	var all, rejected bool
	var limit int
	c := &cobra.Command{
		Use:   "ps [RUN]",
		Short: "List runs, or show where the slices of one are",
		Long: `Without an argument: every run that is not over, newest first; with --all the ended ones, too.
With a run: each of its slices, its node, and what it has done.`,
		Example: `  runink ps --all --herd analytics
  runink ps 1hkz3v0c8q2m4x7a`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return errs.E(errs.Invalid, c.CommandPath(), "it takes one run at most").WithHint("see `%s --help`", c.CommandPath())
			}
			return nil
		},
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if state != "" {
				if err := oneOf("--state", state, "pending", "running", "committing", "succeeded", "failed", "cancelled"); err != nil {
					return err
				}
			}
			cl := v1.NewRunServiceClient(api)
			if len(args) == 1 {
				r, err := cl.Get(c.Context(), &v1.GetRunRequest{Id: args[0]})
				if err != nil {
					return err
				}
				return emit(c, r, func(w io.Writer) {
					if rejected {
						printRejected(w, r)
						return
					}
					printRun(w, r)
				})
			}
			if limit < 0 {
				return errs.E(errs.Invalid, c.CommandPath(), "%d is negative", limit).WithField("--limit").WithHint("leave it out, or give a number of runs")
			}
			req := &v1.ListRunsRequest{Herd: herd, State: state, Live: !all && state == ""}
			if limit == 0 && !req.Live {
				limit = 100
			}
			resp, err := runsOf(c.Context(), cl, req, limit)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "RUN", "NAME", "HERD", "STATE", "SUBMITTED", "TOOK", "REASON")
				for _, r := range resp.Runs {
					row(w, r.Id, r.Name, r.Herd, r.State, when(r.Submitted), took(r), reasonOf(r))
				}
			})
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().StringVar(&herd, "herd", "", "of this herd only")
	c.Flags().StringVar(&state, "state", "", "in this state only: pending, running, committing, succeeded, failed, cancelled")
	c.Flags().IntVar(&limit, "limit", 0, "at most this many of the newest (default 100 with --all or --state, else no limit)")
	c.Flags().BoolVarP(&all, "all", "a", false, "ended runs, too")
	c.Flags().BoolVar(&rejected, "rejected", false, "with a run: its rejected rows by block and reason")
	return c
}

// runsAtOnce is how many runs one answer may have.
const runsAtOnce = 500

// runsOf returns up to limit runs, newest first; limit 0: all that req asks for. A server of
// release 76f79f6 does not know what live asks for, and answers with ended runs as well.
func runsOf(ctx context.Context, cl v1.RunServiceClient, req *v1.ListRunsRequest, limit int) (*v1.ListRunsResponse, error) {
	all := &v1.ListRunsResponse{}
	for old := false; ; {
		req.Limit = runsAtOnce
		if limit > 0 && !old {
			req.Limit = int32(min(runsAtOnce, limit-len(all.Runs)))
		}
		page, err := cl.List(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, r := range page.Runs {
			if req.Live && finalState(r.State) {
				old = true
			} else if limit == 0 || len(all.Runs) < limit {
				all.Runs = append(all.Runs, r)
			}
		}
		if len(page.Runs) < int(req.Limit) || limit > 0 && len(all.Runs) == limit {
			return all, nil
		}
		req.Before = page.Runs[len(page.Runs)-1].Id
	}
}
