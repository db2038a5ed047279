package main

import (
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/cmd/runink/admin/slurmimport"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

func newImportSlurmCmd() *cobra.Command {
	var files slurmconf.Files
	var dryRun bool
	var file string
	c := &cobra.Command{
		Use: "import-slurm", Short: "Import partitions, accounts, users and QOS from a Slurm configuration", Args: cobra.NoArgs,
		Long: `Read slurm.conf, gres.conf and the output of sacctmgr and sshare, and create or replace the partitions, node
labels, licences, priority weights, herds, users, QOS and past usage that they describe. The report begins
with what will behave differently, and then lists what each setting was converted to.

If any value is invalid, nothing is changed. The import deletes records only with --prune, and never counts
usage twice, so you can repeat it, for example after more nodes have joined.`,
		Example: "  runink import-slurm --conf /etc/slurm/slurm.conf --dump cluster.cfg --dump qos.txt --dry-run",
		RunE: withAPI(func(c *clusterCmd) error {
			if files.Conf == "" && len(files.Dumps) == 0 {
				return badUsage(c, "--conf or --dump is required")
			}
			if !c.Flags().Changed("passwd") && !c.Flags().Changed("group") {
				files.NameService = slurmimport.HostNames(c.Context())
			}
			cluster, err := slurmimport.ReadCluster(c.Context(), c.Client)
			if err != nil {
				return err
			}
			plan, err := slurmconf.Translate(files, cluster)
			if err != nil {
				return err
			}
			verb := "Nothing was changed. Would import"
			switch {
			case file != "":
				verb, err = "The cluster was not changed. Wrote to "+file, writeImport(c, plan, file)
			case !dryRun:
				verb, err = "Imported", errs.Wrap("the import is incomplete and can be repeated", slurmimport.Apply(c.Context(), c.Client, plan))
			}
			if err != nil {
				return err
			}
			return emitJSON(c, plan.Report, func(w io.Writer) { printImport(w, plan, cluster, verb) })
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	f := c.Flags()
	f.StringVar(&files.Conf, "conf", "", "slurm.conf `FILE`; gres.conf and topology.conf are read from the same directory")
	f.StringArrayVar(&files.Dumps, "dump", nil, "`FILE` with the output of \"sacctmgr dump\", \"sacctmgr --parsable2 show qos\", \"sshare --all --parsable2\" or \"scontrol show assoc_mgr\" (repeatable)")
	f.StringVar(&files.Passwd, "passwd", "/etc/passwd", "`FILE` with the users; without --passwd and --group, this host's name service is asked")
	f.StringVar(&files.Group, "group", "/etc/group", "`FILE` with the groups")
	f.BoolVar(&dryRun, "dry-run", false, "print the report without changing anything")
	f.BoolVar(&files.Prune, "prune", false, "remove the users, memberships, job limits and budgets that the dump lacks")
	f.StringVar(&file, "write", "", "write a new `FILE` for \"runink cluster apply\" instead of changing the cluster")
	c.MarkFlagsMutuallyExclusive("dry-run", "write")
	return c
}

func writeImport(c *clusterCmd, plan *slurmconf.Plan, file string) error {
	if _, err := os.Lstat(file); err == nil { // It may be an export, which has settings that Slurm lacks.
		return errs.E(errs.Exists, "", "%s already exists", file).WithField("--write").WithHint("choose another name, or delete the file")
	}
	config, err := slurmimport.Configuration(c.Context(), c.Client, plan)
	if err != nil {
		return err
	}
	data, err := configfile.Marshal(config)
	if err != nil {
		return err
	}
	if len(plan.Usage) > 0 {
		eprintf(c, "notice: past usage is not configuration; after applying the file, run: runink import-slurm --dump %s\n", strings.Join(plan.UsageFiles, " --dump "))
	}
	for _, d := range plan.Deletions {
		eprintf(c, "notice: applying the file deletes %s %s only with --prune\n", d.Kind, d.Name)
	}
	for _, change := range plan.Labels {
		if len(change.Remove) > 0 {
			eprintf(c, "notice: applying the file keeps the labels %v of node %s; remove them with `runink node label`\n", change.Remove, change.Name)
		}
	}
	return fsx.WriteFileAtomic(file, data, 0o644)
}
