package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/cmd/runink/nodecmd"
	"github.com/runink/runink/cmd/runink/sqlcmd"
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

// rootCmdFor returns a root command that can run args. Building all commands is a large part of the cost of a
// small query or pipeline, so `runink sql` and `runink run` get only their own.
func rootCmdFor(args []string) *cobra.Command {
	standalone := map[string]func() *cobra.Command{"sql": newSQLCmd, "run": newRunCmd}
	if len(args) == 0 || standalone[args[0]] == nil {
		return newRootCmd()
	}
	return sqlcmd.Root(standalone[args[0]]())
}

func newRootCmd() *cobra.Command {
	root := clibase.NewRoot()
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
	add(groupRun, newRunCmd(), newApplyCmd(), newScheduleCmd(), newBackfillCmd(), newStreamCmd(), newNotifyCmd(), newPsCmd(), newWatchCmd(), newAttachCmd(), newExecCmd(), newSSHProxyCmd(), newExplainCmd(), newStopCmd(), newDeleteCmd(), newLogsCmd(), newArtifactCmd(), newEventsCmd())
	add(groupData, newTableCmd(), newCatalogCmd(), newLineageCmd(), newAnnotationsCmd(), newLLMCmd(), newForgetCmd())
	add(groupJobs, newUserCmd(), newMountCmd(), newSystemCmd(), newPartitionCmd(), newJobAccountCmd(), newQOSCmd(), newBudgetCmd(), newSubmitFilterCmd(), newLicenceCmd(), newReservationCmd(), newPriorityCmd(), newSlurmCmd(), newImportSlurmCmd(), newSlurmrestdCmd(), newSimulateCmd(), newAccountingCmd())
	add(groupCluster, newDevCmd(), newClusterCmd(), newContextCmd(), newUICmd(), newTopCmd(), newNodeCmd(), newRolloutCmd(), newTokenCmd(), newInstallCmd(), newImageCmd())
	add(groupCluster, nodecmd.HostCommands()...)
	add(groupCluster, newExtensionCmd(), newNetbootCmd(), newReplayCmd(), newDoctorCmd(), newVersionCmd())
	add(groupAccess, newLoginCmd(), newLogoutCmd(), newAuthCmd(), newHerdCmd(), newOperatorCmd(), newAccountCmd(), newAPIKeyCmd(), newSecretCmd(), newNetpolCmd(), newAuditCmd())
	// Hidden commands that PID 1, systemd and `runink dev` start. Users do not run them.
	root.AddCommand(nodecmd.ProcessCommands()...)
	root.AddCommand(newDevNodeCmd(), newManCmd(), newSlurmAdminCmd())
	// For a command that only groups subcommands, omit its own usage line.
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), "{{if .Runnable}}", "{{if and .Runnable (not .DisableFlagsInUseLine)}}", 1))
	addPutFlags(root)
	clibase.EnforceUsage(root)
	addCompletions(root)
	addCompletionCmd(root)
	return root
}
