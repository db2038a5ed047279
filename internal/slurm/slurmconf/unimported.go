package slurmconf

import (
	"slices"
	"strings"
)

// This file sorts the settings that are not imported into those that nobody will miss, and those that change behaviour.
// A setting that it does not know counts as a change.

// daemonSettings configure Slurm's own daemons, plugins and files. An entry that ends with * is a prefix.
const daemonSettings = `AccountingStorage* AccountingStore* AcctGather* Auth* BackupAddr BackupController BatchStartTimeout BcastParameters CacheGroups
	CheckpointType ClusterName CommunicationParameters CompleteWait ControlAddr CoreSpecPlugin CredType CryptoType DebugFlags DefaultStorage* DisableRootJobs
	EioTimeout EpilogMsgTime ExtSensors* FastSchedule GetEnvTimeout GresTypes GroupUpdate* HashPlugin JobAcctGather* JobCompHost JobCompLoc JobCompParams JobCompPass JobCompPort JobCompUser JobCredential*
	KeepAliveTime LaunchType LogTimeFormat MaxDBDMsgs MaxNodeCount MessageTimeout MpiParams PluginDir
	ProctrackType PrologFlags SchedulerPort SchedulerTimeSlice SlurmctldAddr SlurmctldDebug SlurmctldLogFile SlurmctldParameters SlurmctldPidFile
	SlurmctldPort SlurmctldSyslogDebug SlurmctldTimeout SlurmdDebug SlurmdLogFile SlurmdParameters SlurmdPidFile SlurmdPort SlurmdSpoolDir
	SlurmdSyslogDebug SlurmdTimeout SlurmdUser SlurmSchedLog* SlurmUser SrunPortRange StateSaveLocation TaskPlugin TaskPluginParam TCPTimeout
	TLSType TreeWidth UnkillableStepTimeout`

// ownBehaviour lists the values with which Slurm behaves as Runink always does.
const ownBehaviour = `EnforcePartLimits=ALL EnforcePartLimits=ANY EnforcePartLimits=YES InactiveLimit=0 JobCompType=jobcomp/none KillWait=30 MinJobAge=300 MpiDefault=none
	MpiDefault=pmi2 MpiDefault=pmix OverTimeLimit=0 PreemptType=preempt/none PriorityFavorSmall=NO PriorityUsageResetPeriod=NONE ReturnToService=1
	ReturnToService=2 SchedulerType=sched/backfill SelectType=select/cons_res SelectType=select/cons_tres SwitchType=switch/none TmpFS=/tmp
	TrackWCKey=no UsePAM=0 VSizeFactor=0 WaitTime=0 PropagatePrioProcess=0 LLN=NO ExclusiveUser=NO OverTimeLimit=NONE MaxCPUsPerNode=UNLIMITED
	DefaultTime=NONE DisableRootJobs=YES DisableRootJobs=NO PreemptMode=OFF SelectTypeParameters=CR_Core_Memory SelectTypeParameters=CR_CPU_Memory`

func isOwnBehaviour(assignment string) bool {
	return slices.Contains(strings.Fields(strings.ToLower(ownBehaviour)), strings.ToLower(assignment))
}

func isDaemonSetting(s setting) bool {
	key := strings.ToLower(s.key)
	return slices.ContainsFunc(strings.Fields(strings.ToLower(daemonSettings)), func(name string) bool {
		prefix, isPrefix := strings.CutSuffix(name, "*")
		return key == name || isPrefix && strings.HasPrefix(key, prefix)
	})
}

// reportUnimported reports a global or a partition's setting that has no counterpart.
func (im *importer) reportUnimported(s setting) {
	switch {
	case isOwnBehaviour(s.String()):
		im.reportIrrelevant(s, sameAsRunink)
	case s.is("PrologFlags") && slices.Contains(split(strings.ToLower(s.value)), "x11"):
		im.reportSkipped(s, "--x11 is refused")
	case isDaemonSetting(s):
		im.reportIrrelevant(s, "it configures Slurm's daemons")
	default:
		im.reportSkipped(s, "%s", consequence(s))
	}
}

// consequence says what happens without a setting, or what to do instead.
func consequence(s setting) string {
	switch {
	case s.is("Prolog", "Epilog"):
		return "it does not run until you install it as the hook /etc/runink/" + strings.ToLower(s.key)
	case s.is("TaskProlog", "TaskEpilog"):
		return "it does not run until you install it as the hook /etc/runink/task-" + strings.ToLower(s.key[len("Task"):])
	case s.is("HealthCheckProgram"):
		return "it does not run until you install it as the hook /etc/runink/health"
	case s.is("HealthCheckInterval", "HealthCheckNodeState"):
		return "the health hook runs on all nodes, at a fixed interval"
	case s.is("PrologSlurmctld", "EpilogSlurmctld", "SrunProlog", "SrunEpilog"):
		return "it does not run; hooks run only on the nodes of a job"
	case s.is("PlugStackConfig"):
		return noSPANK
	case s.is("SlurmctldHost", "ControlMachine"):
		return "Runink does not support Slurm's protocol, so programs that use libslurm or DRMAA cannot connect"
	case s.is("JobSubmitPlugins", "CliFilterPlugins"):
		return "rewrite the plugin's rules with `runink submit-filter put`"
	case s.is("EnforcePartLimits"):
		return "a job that exceeds its partition's limits is rejected, instead of waiting"
	case s.is("SelectTypeParameters") && !strings.Contains(strings.ToLower(s.value), "memory"):
		return "memory is always allocated, and a job that uses more than it has is killed"
	case s.is("SelectTypeParameters"):
		return "CPUs and memory are allocated as with CR_Core_Memory or CR_CPU_Memory, but these flags have no effect: " + otherSelectFlags(s.value)
	case s.is("JobCompType"):
		return "no log or program is told of finished jobs; use sacct, or the hook /etc/runink/epilog"
	case s.is("MaxJobCount"):
		return "the queue has no such limit for the whole cluster; limit each user with `runink user set USER --max-submitted`"
	case s.is("MaxStepCount", "MaxTasksPerNode"):
		return "jobs that exceed this limit are accepted"
	case s.is("PreemptMode"):
		return "it has no effect, because PreemptType is not preempt/partition_prio; use `runink partition set --preempt`"
	case s.is("KillWait"):
		return "a job gets 30 seconds between SIGTERM and SIGKILL"
	case s.is("MinJobAge"):
		return "squeue and scontrol show a job for 300 seconds after its end"
	case s.is("FirstJobId", "MaxJobId"):
		return "choose the job IDs with `runink slurm --first-job-id`"
	case s.is("SuspendProgram", "ResumeProgram", "SuspendTime"):
		return "nodes stay on until you use `runink partition set --sleep-after`"
	case s.is("MailProg", "MailDomain"):
		return "jobs send email only through a mail server that you configure"
	case s.is("ReturnToService"):
		return "a node that returns takes jobs again by itself"
	case s.is("TRESBillingWeights"):
		return "fair share counts only CPU time"
	}
	return noSuchSetting
}

// otherSelectFlags returns the flags of SelectTypeParameters that do not describe Runink's own behaviour.
func otherSelectFlags(value string) string {
	flags := slices.DeleteFunc(strings.Split(value, ","), func(flag string) bool {
		return isOwnBehaviour("SelectTypeParameters=" + flag)
	})
	return strings.Join(flags, ", ")
}
