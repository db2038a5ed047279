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
		Use: "import-slurm", Short: "Import partitions, accounts, users and QOS from a Slurm configuration", Args: cobra.NoArgs,
		Long: `Read slurm.conf and the output of "sacctmgr dump", and create or replace the partitions, node labels,
licences, priority weights, herds, users and QOS that they describe. The report lists each setting by
file and line, with what it was converted to or why it was skipped.

If any value is invalid, nothing is changed. The import never deletes anything, so you can repeat it,
for example after more nodes have joined.`,
		Example: "  runink import-slurm --conf /etc/slurm/slurm.conf --dump cluster.cfg --dump qos.txt --dry-run",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			if files.Conf == "" && len(files.Dumps) == 0 {
				return badUsage(c, "--conf or --dump is required")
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
					return errs.Wrap("the import is incomplete and can be repeated", err)
				}
			}
			return emitJSON(c, plan.Report, func(w io.Writer) { printImport(w, plan, dryRun) })
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	f := c.Flags()
	f.StringVar(&files.Conf, "conf", "", "slurm.conf `FILE`")
	f.StringArrayVar(&files.Dumps, "dump", nil, "`FILE` with the output of \"sacctmgr dump\" or \"sacctmgr --parsable2 show qos\" (repeatable)")
	f.StringVar(&files.Passwd, "passwd", "/etc/passwd", "`FILE` with user IDs, such as the output of \"getent passwd\"")
	f.StringVar(&files.Group, "group", "/etc/group", "`FILE` with groups, such as the output of \"getent group\"")
	f.BoolVar(&dryRun, "dry-run", false, "print the report without changing anything")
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
	status, err := v1.NewClusterServiceClient(api).Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return c, err
	}
	c.StateVersion = uint16(status.StateVersion)
	herds, err := v1.NewHerdServiceClient(api).List(ctx, &v1.ListHerdsRequest{})
	for _, h := range herds.GetHerds() {
		c.Herds = append(c.Herds, h.Name)
	}
	c.Nodes = nodes.Nodes
	return c, err
}

// usersPerRequest limits the size of a request so that it fits in one Raft log entry.
const usersPerRequest = 200

func applyImport(ctx context.Context, api *apiclient.Client, plan *slurmconf.Plan) error {
	for _, name := range plan.Herds {
		if _, err := v1.NewHerdServiceClient(api).Put(ctx, &v1.PutHerdRequest{Herd: &v1.Herd{Name: name}}); err != nil {
			return err
		}
	}
	s := plan.Site
	parts := []*v1.Site{{Partitions: s.Partitions, Accounts: s.Accounts, Qos: s.Qos, Licences: s.Licences, Priority: s.Priority}}
	for users := range slices.Chunk(s.Users, usersPerRequest) {
		parts = append(parts, &v1.Site{Users: users})
	}
	for budgets := range slices.Chunk(s.Budgets, usersPerRequest) {
		parts = append(parts, &v1.Site{Budgets: budgets})
	}
	for _, part := range parts {
		if err := putSite(ctx, api, part); err != nil {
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
	verb, s := "Imported", plan.Site
	if dryRun {
		verb = "Nothing was changed. Would import"
	}
	fmt.Fprintf(w, "\n%s: partitions %d, nodes with new labels %d, accounts %d, users %d, QOS %d, licences %d.\n",
		verb, len(s.Partitions), len(plan.Labels), len(s.Accounts), len(s.Users), len(s.Qos), len(s.Licences))
}
