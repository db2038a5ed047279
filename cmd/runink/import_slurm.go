package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

func newImportSlurmCmd() *cobra.Command {
	var files slurmconf.Files
	var dryRun bool
	c := &cobra.Command{
		Use: "import-slurm", Short: "Take partitions, accounts, users and QOS from Slurm's files", Args: cobra.NoArgs,
		Long: `Read a slurm.conf and the output of "sacctmgr dump", and add or replace the partitions, node labels, licences,
priority weights, herds, users and QOS that they describe. The report says for each setting, by file and
line, what it became or why it was not taken. A wrong value changes nothing. Nothing is deleted, so the
import can be repeated, for example after more nodes have joined.`,
		Example: "  runink import-slurm --conf /etc/slurm/slurm.conf --dump cluster.cfg --dump qos.txt --dry-run",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if files.Conf == "" && len(files.Dumps) == 0 {
				return badUsage(c, "give --conf, --dump or both")
			}
			cluster, err := siteBeforeImport(c.Context(), api)
			if err != nil {
				return err
			}
			plan, err := slurmconf.Translate(files, cluster)
			if err != nil {
				return err
			}
			if !dryRun {
				if err := applyImport(c.Context(), api, plan); err != nil {
					return errs.Wrap("the import is incomplete, and can be repeated", err)
				}
			}
			return emitJSON(c, plan.Report, func(w io.Writer) { printImport(w, plan, dryRun) })
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	f := c.Flags()
	f.StringVar(&files.Conf, "conf", "", "the slurm.conf `FILE`")
	f.StringArrayVar(&files.Dumps, "dump", nil, "a `FILE` of \"sacctmgr dump\" or \"sacctmgr --parsable2 show qos\"; may be repeated")
	f.StringVar(&files.Passwd, "passwd", "/etc/passwd", "the `FILE` with the users' ids, such as the output of \"getent passwd\"")
	f.StringVar(&files.Group, "group", "/etc/group", "the `FILE` with their groups, such as the output of \"getent group\"")
	f.BoolVar(&dryRun, "dry-run", false, "print the report and change nothing")
	return c
}

func siteBeforeImport(ctx context.Context, api *apiclient.Client) (c slurmconf.Cluster, err error) {
	if c.Site, err = v1.NewSiteServiceClient(api).Get(ctx, &v1.GetSiteRequest{}); err != nil {
		return c, err
	}
	nodes, err := v1.NewNodeServiceClient(api).List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return c, err
	}
	herds, err := v1.NewHerdServiceClient(api).List(ctx, &v1.ListHerdsRequest{})
	for _, h := range herds.GetHerds() {
		c.Herds = append(c.Herds, h.Name)
	}
	c.Nodes = nodes.Nodes
	return c, err
}

// usersAtOnce keeps a request within one log entry.
const usersAtOnce = 200

func applyImport(ctx context.Context, api *apiclient.Client, plan *slurmconf.Plan) error {
	for _, name := range plan.Herds {
		if _, err := v1.NewHerdServiceClient(api).Put(ctx, &v1.PutHerdRequest{Herd: &v1.Herd{Name: name}}); err != nil {
			return err
		}
	}
	s := plan.Site
	parts := []*v1.Site{{Partitions: s.Partitions, Accounts: s.Accounts, Qos: s.Qos, Licences: s.Licences, Priority: s.Priority}}
	for users := range slices.Chunk(s.Users, usersAtOnce) {
		parts = append(parts, &v1.Site{Users: users})
	}
	for _, part := range parts {
		if _, err := v1.NewSiteServiceClient(api).Put(ctx, &v1.PutSiteRequest{Site: part}); err != nil {
			return err
		}
	}
	for _, req := range plan.Labels {
		if _, err := v1.NewNodeServiceClient(api).Label(ctx, req); err != nil {
			return err
		}
	}
	return nil
}

func printImport(w io.Writer, plan *slurmconf.Plan, dryRun bool) {
	for _, taken := range []bool{true, false} {
		if taken {
			row(w, "PLACE", "TAKEN", "AS")
		} else {
			fmt.Fprintln(w)
			row(w, "PLACE", "NOT TAKEN", "WHY")
		}
		for _, f := range plan.Report {
			if f.Taken == taken {
				row(w, f.Place, fmt.Sprintf("%.60s", f.Setting), f.Result)
			}
		}
	}
	done, s := "Imported", plan.Site
	if dryRun {
		done = "Nothing was changed. To be imported"
	}
	fmt.Fprintf(w, "\n%s: partitions %d, nodes with new labels %d, accounts %d, users %d, QOS %d, licences %d.\n",
		done, len(s.Partitions), len(plan.Labels), len(s.Accounts), len(s.Users), len(s.Qos), len(s.Licences))
}
