package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/nodecmd"
	"github.com/runink/runink/internal/errs"
)

// Command groups, in the order in which --help lists them.
const (
	groupPipeline = "pipeline"
	groupRun      = "run"
	groupData     = "data"
	groupJobs     = "jobs"
	groupCluster  = "cluster"
	groupAccess   = "access"
)

// rootCmdFor returns a root command that can run args. Building all commands takes longer than a small query does, so
// `runink sql` gets only its own.
func rootCmdFor(args []string) *cobra.Command {
	if len(args) == 0 || args[0] != "sql" {
		return newRootCmd()
	}
	root := newEmptyRootCmd()
	root.AddCommand(newSQLCmd())
	enforceUsage(root)
	return root
}

func newEmptyRootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "runink",
		Short: "Run batch jobs (Slurm job scripts) and batch and streaming pipelines on bare metal",
		Long: `Runink runs batch jobs (Slurm job scripts) and batch and streaming pipelines on a bare-metal cluster.

A pipeline is a .dsl file whose steps are built-in operators or Go functions. Write and test it
locally, then submit it to a cluster:

  runink check flights.dsl
  runink run flights.dsl --herd analytics

Submit batch jobs with the Slurm commands, such as sbatch, or with "runink run -- PROGRAM".`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return badUsage(c, "%w", err) })
	return root
}

func newRootCmd() *cobra.Command {
	root := newEmptyRootCmd()
	root.AddGroup(
		&cobra.Group{ID: groupPipeline, Title: "Develop pipelines:"},
		&cobra.Group{ID: groupRun, Title: "Run and monitor pipelines and jobs:"},
		&cobra.Group{ID: groupData, Title: "Find, label and protect data:"},
		&cobra.Group{ID: groupJobs, Title: "Configure batch jobs:"},
		&cobra.Group{ID: groupCluster, Title: "Manage the cluster and its nodes:"},
		&cobra.Group{ID: groupAccess, Title: "Manage access control:"},
	)
	add := func(group string, cmds ...*cobra.Command) {
		for _, c := range cmds {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(groupPipeline, newShowCmd(), newSQLCmd(), newInitCmd(), newContractCmd(), newCheckCmd(), newFmtCmd(), newPlanCmd(), newTestCmd(), newSynthCmd(), newBuildCmd(), newLSPCmd())
	add(groupRun, newRunCmd(), newScheduleCmd(), newStreamCmd(), newNotifyCmd(), newPsCmd(), newWatchCmd(), newAttachCmd(), newExecCmd(), newExplainCmd(), newStopCmd(), newDeleteCmd(), newLogsCmd(), newArtifactCmd(), newEventsCmd())
	add(groupData, newCatalogCmd(), newLineageCmd(), newAnnotationsCmd(), newLLMCmd(), newForgetCmd())
	add(groupJobs, newUserCmd(), newMountCmd(), newSystemCmd(), newPartitionCmd(), newJobAccountCmd(), newQOSCmd(), newLicenceCmd(), newReservationCmd(), newPriorityCmd(), newImportSlurmCmd(), newSimulateCmd(), newAccountingCmd())
	add(groupCluster, newDevCmd(), newClusterCmd(), newContextCmd(), newUICmd(), newTopCmd(), newNodeCmd(), newTokenCmd(), newInstallCmd(), newImageCmd())
	add(groupCluster, nodecmd.HostCommands()...)
	add(groupCluster, newExtensionCmd(), newNetbootCmd(), newReplayCmd(), newDoctorCmd(), newVersionCmd())
	add(groupAccess, newLoginCmd(), newLogoutCmd(), newAuthCmd(), newHerdCmd(), newOperatorCmd(), newAccountCmd(), newAPIKeyCmd(), newSecretCmd(), newNetpolCmd(), newAuditCmd())
	// Hidden commands that PID 1, systemd and `runink dev` start. Users do not run them.
	root.AddCommand(nodecmd.ProcessCommands()...)
	root.AddCommand(newDevNodeCmd(), newManCmd())
	// For a command that only groups subcommands, omit its own usage line.
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), "{{if .Runnable}}", "{{if and .Runnable (not .DisableFlagsInUseLine)}}", 1))
	enforceUsage(root)
	addCompletions(root)
	addCompletionCmd(root)
	return root
}

func badUsage(c *cobra.Command, format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, c.CommandPath(), format, args...).WithHint("see `%s --help`", c.CommandPath())
}

// enforceUsage turns invalid arguments to c and its subcommands into usage errors. By default, cobra responds to an
// unknown subcommand by printing the parent's help and exiting successfully.
func enforceUsage(c *cobra.Command) {
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			err := check(c, args)
			if _, isRuninkError := errors.AsType[*errs.Error](err); err == nil || isRuninkError {
				return err
			}
			return badUsage(c, "%w", err)
		}
	}
	if c.HasSubCommands() && !c.Runnable() {
		c.Args = cobra.ArbitraryArgs // let RunE below report the unknown subcommand
		c.DisableFlagsInUseLine = true
		c.SuggestionsMinimumDistance = 2 // cobra's default, which it applies only to its own suggestions
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			e := badUsage(c, "unknown command %q", args[0])
			if suggestions := c.SuggestionsFor(args[0]); len(suggestions) > 0 {
				return e.WithHint("did you mean `%s %s`?", c.CommandPath(), suggestions[0])
			}
			return e
		}
	}
	for _, sub := range c.Commands() {
		enforceUsage(sub)
	}
}
