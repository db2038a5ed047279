package slurm

import (
	"regexp"
	"strings"
)

// Behaviour is an intended difference from Slurm.
type Behaviour struct {
	Name     string // its first column in docs/jobs/differences.md, which gives the reason
	explains func(difference) bool
}

// Behaviours returns the intended differences.
func Behaviours() []Behaviour { return behaviours }

func explain(d difference) string {
	for _, b := range behaviours {
		if b.explains(d) {
			return b.Name
		}
	}
	return ""
}

var (
	elementPattern = regexp.MustCompile(tokenPrefix + `\d+_\d`)
	environment    = of("script", "step", "srun", "salloc")
	onlyInSlurm    = runinkSays(`\(absent\)`)
	onlyInRunink   = slurmSays(`\(absent\)`)
	isRow          = in(rowField)
	reasons        = in(`%r %R Reason(List)? NODELIST\(REASON\) state_reason state\.reason hold`)
	dependencies   = in(`%E Dependency`)
	paths          = in(`Std(In|Out|Err)(_expanded)? standard_(input|output|error)`)
	// sizes are the fields that follow from the numbers of nodes, tasks, CPUs and GPUs.
	sizes = in(`%[CDcm] (Num|Max|Min|Req|N)(CPUs|Nodes|Tasks) CPUS NODES MinCPUsNode MinMemory(CPU|Node|TRES)? ReqMem (Req|Alloc)?TRES tres(-alloc)? tres_req_str
		node_count max_nodes tasks minimum_cpus_per_node memory_per_(cpu|node) required\..* tres\.requested\..* CPUs/Task cpus[-_]?per[-_]?task NTPerNode NtasksPerN:B:S:C tasks_per_node`)
	timeLimits  = in(`%[lL] Time_?(Limit?|Left)(Raw)? time\.limit`)
	gpuRequests = in(`%b gres tres[-_](per[-_](job|node|task)|bind) Tres(Per(Job|Node|Task)|Bind) NtasksPerTRES tasks_per_tres`)
)

// interactingSizes are the options and keys from which Runink derives other parts of a request.
const interactingSizes = `exclusive overcommit mincpus gpus gpus-per-task cpus-per-gpu mem-per-gpu ntasks-per-gpu tres-per-task nodefile
	CPUsPerTask MinCPUsNode NumCPUs NumNodes NumTasks ReqNodeList Partition`

// Each rule is as narrow as the cause, so that it hides no other difference.
var behaviours = []Behaviour{
	{"No slurmctld, slurmd or slurmdbd", all(isValue, anyOf(
		in(`AssocId association_id association\.id DBIndex SLUID QOSRAW`),
		all(in(`(steps\.)?tres\.(allocated|requested)\.(gres|license)/.*\.id`), onlyInSlurm),
		in(`Port NodeAddr address SlurmdStartTime slurmd_start_time SrunHost:Pid meta\.client\.(source|group) meta\.command last_update
			job_resources\.select_type (partition\.)?cluster`),
		all(of("sinfo"), in(`%o`)),
		all(environment, in(`SLURM_CONF SLURMD_DEBUG SRUN_DEBUG SLURM_SRUN_COMM_(HOST|PORT) SLURM_STEP_LAUNCHER_PORT SLURM_LAUNCH_NODE_IPADDR SLURM_TOPOLOGY_ADDR(_PATTERN)? PMI_FD`)),
	))},
	{"No scheduling history", all(isValue, anyOf(
		in(`LastSchedEval last_sched_evaluation Scheduler last_backfill Flags`),
		all(of("sacct"), reasons),
		all(ended, anyOf(reasons, dependencies), runinkSays(`"?(None)?"?|false|\(null\)`)),
		all(ended, in(`%p %Q Priority(Long)? priority_by_partition.* AccrueTime accrue_time`)),
		all(with("StartTime EligibleTime hold held dependency Dependency"), in(`AccrueTime accrue_time`)),
		all(with("hold held"), with("dependency Dependency"), in(`Eligible(Time)? eligible_time time\.(eligible|planned) Planned.*`)),
		all(of("squeue"), not(of("squeue --json")), orderApartFromTies(isOver)),
	))},
	{"Runink's own scheduler", all(of("squeue"), not(of("squeue --json")), orderApartFromTies(isElement))},
	{"The origin of a job is not recorded", all(isValue, anyOf(
		all(of("squeue", "scontrol show job"), in(`AllocNodes AllocSID AllocNode:Sid allocating_node`)),
		in(`SubmitLine submit_line QOSREQ`),
		all(with("srun salloc"), in(`%B BatchHost`)),
	))},
	{"Only CPU time and peak memory are measured", all(isValue, anyOf(
		in(`(Max|Ave)(VMSize|Pages|Disk).* AveRSS MaxRSS.* AveCPU MinCPU(Node|Task)? AveCPUFreq TRESUsage.*
			steps\.tres\.(requested|consumed)\..* steps\.statistics\..* tres\.allocated\.energy\..*`),
		all(in(`ConsumedEnergy(Raw)?`), anyOf(not(isStep), slurmSays(""))),
	))},
	{"Few details of nodes", all(isValue, anyOf(
		in(`Arch architecture OS operating_system BootTime boot_time LastBusyTime last_busy reason_changed_at reason_set_by_user reason\.(time|user)`),
		all(of("sinfo"), in(`%H %u %U TimeStamp User(Long)?`)),
		all(in(`Reason`), apartFrom(` \[root@.*\]`)),
	))},
	{"Only nodes know the numbers of cores and GPUs", anyOf(
		in(`CPU_IDs job_resources\..*(sockets.*|used|allocated_cpus)`), all(apartFrom(`\(IDX:[^)]*\)`), anyOf(slurmSays(`(?s).*IDX:\d.*`), in(`gres_used`))),
		all(of("sinfo --json"), isRow, splitByGPUNumbers),
		all(of("scontrol show job"), in(`Nodes Mem GRES order.of.keys`), func(d difference) bool { return d.job != nil && strings.Contains(d.job.options["nodelist"], ",") }),
		all(environment, in(`CUDA_VISIBLE_DEVICES GPU_DEVICE_ORDINAL ROCR_VISIBLE_DEVICES ZE_AFFINITY_MASK SLURM_(JOB|STEP)_GPUS`), slurmSays(`[\d,]+`), runinkSays(`[\d,]+`)),
	)},
	{"Jobs get additional variables", all(environment, anyOf(
		in(`PATH HOSTNAME _`),
		all(onlyInRunink, in(`PMIX_.* (SLURM_)?TMPDIR HOME USER LOGNAME
			SLURM_(JOB_(END_TIME|START_TIME|[GU]ID|USER|GPUS|LICENSES)|MEM_PER_CPU|PRIO_PROCESS|GPUS_PER_NODE|OOM_KILL_STEP)`)),
		all(of("salloc"), onlyInRunink, in(`SLURM_JOB_GROUP`)),
	))},
	{"Fewer options are passed on in variables", anyOf(
		all(with(stepLayout), isStep, in(`NTasks steps\.tasks\.count`)),
		all(environment, onlyInSlurm, in(`SLURM_(GET_USER_ENV|DISTRIBUTION|CPU_BIND.*|SCRIPT_CONTEXT|LABELIO|OPEN_MODE|MPI_TYPE|UMASK)`)),
		all(of("step"), onlyInSlurm, in(`SLURM_EXPORT_ENV`)),
		all(of("step"), in(`SLURM_TRES_PER_TASK`)),
		all(of("step"), with("cpus-per-task"), in(`SLURM_CPUS_ON_NODE`)),
		all(with(stepLayout), of("step"), anyOf(isRow, in(`PMI_SIZE SLURM_(GTIDS|NPROCS|.*TASKS.*|NODEID|LOCALID) SLURMD_NODENAME`))),
		all(of("step"), with("TimeLimit"), in(`SLURM_JOB_END_TIME`)),
	)},
	{"Runink's own messages", anyOf(
		in(`SystemComment state_description comment\.system system_comment`),
		all(refused(`srun: error: --`), slurmSays("1"), runinkSays("255")),
		all(with("input"), with("chdir"), inState("FAILED"), anyOf(reasons, in(`(steps\.)?(State|(Derived_?)?Exit_?Code.*|DerivedEC)`))), // The input is missing.
		all(refused(`Invalid hostlist`), slurmSays("0")),
		all(refused(""), not(slurmSays("0")), not(runinkSays("0")), not(of("step"))),
		in(`(warnings|errors)(\..*)?`),
	)},
	{"A requeued job starts afresh", anyOf(
		all(requeued, of("sacct")),
		all(requeued, in(`%[SeV] (Submit|Start|End|Eligible|Accrue)_?Time PendingTime Exit_?Code.* Derived.* tres(-alloc|_alloc_str)? AllocTRES billable_tres`)),
		all(of("sacct"), orderWithout(func(s *scenario, key string) bool {
			return isElement(s, key) || s.jobOf(key) != nil && s.jobOf(key).requeued
		})),
	)},
	{"Requests are shown as Runink has resolved them", all(isValue, anyOf(
		all(anyOf(in(`%W (SLURM_JOB_)?Licenses`), gpuRequests), apartFrom(`:1\b`)),
		all(neverRan, func(d difference) bool { return strings.Contains(d.job.options["partition"], ",") }, anyOf(sizes, timeLimits, in(`%[Qp] Priority.*`))),
		all(neverRan, with("Partition"), not(with("time TimeLimit")), timeLimits, showsDefaultTime), // Slurm shows the maximum until the job starts.
		all(runinkSays(`\(absent\)|N/A|""`), anyOf(
			all(with("mem-per-gpu"), with("MinMemoryCPU MinMemoryNode"), in(`MemPerTres mem-per-tres memory_per_tres SLURM_MEM_PER_GPU`)),
			all(with("cpus-per-gpu"), with("NumCPUs"), in(`CpusPerTres cpus[-_]per[-_]tres SLURM_CPUS_PER_GPU`)),
		)),
		all(neverRan, with(interactingSizes), anyOf(sizes, gpuRequests)),
		all(neverRan, with("nodelist begin"), func(d difference) bool { return strings.Contains(d.job.options["nodes"], "-") }, sizes),
		all(anyOf(paths, in(`%[oZ] Command WorkDir (current_)?working_directory PWD SLURM_(SUBMIT|WORKING)_DIR`)), apartFrom(`/\.?`), with("chdir")),
		all(gpuRequests, with("gres"), with("gpus-per-node"), slurmSays(`"?gres/gpu[^,]*,gres/gpu.*`)),
		all(in(`NumNodes`), apartFrom(`-\d+`)),
		all(not(with("nodes")), in(`MaxNodes max_nodes`)),
		all(ended, in(`NumTasks tasks`), slurmSays(`N/A|unset|4294967294`)),
		all(in(`TimeLimit(Raw)? time\.limit time_limit`), slurmSays(`Partition_?.*|unset`)),
		all(with("chdir"), in(`%o Command`), slurmSays(`"?job.sh"?`)),
		all(in(`(Req|Exc)NodeList (required|excluded)_nodes`), slurmSays(`"?n\d,n\d"?`)),
		all(dependencies, apartFrom(`after(corr|ok)`)),
		all(with("deadline"), not(with("time")), in(`TimeMin MinTime time_minimum`)),
		all(with("Switches"), in(`Switches Wait4Switch maximum_switch_wait_time`), slurmSays(`(1@)?[0:]+`)),
		all(paths, slurmSays(`.*%N.*`)),
		refused(`cannot be divided evenly`),
		all(in(`MailUser mail_user`), anyOf(apartFrom(`@example.org`), not(with("mail-type")), func(d difference) bool { return d.job.options["mail-type"] == "NONE" })),
		all(in(`KillOInInvalidDependent`), slurmSays("No")),
	))},
	{"Array elements form other rows", anyOf(
		all(ofArray, isRow),
		all(ofArray, neverRan, in(`required\.memory_per_(cpu|node)`), slurmSays(`unset|#0`)),
		all(ofArray, neverRan, paths, runinkSays(`.*%\d*[ja].*`)),
		all(ofArray, of(updateCommand), runinkSays("1"), refused(`(whole|entire|its own) array`)),
		all(of("scontrol show job", "squeue"), refused(""), runinkSays("0"), func(d difference) bool { return elementPattern.MatchString(d.line) }),
		all(ofArray, neverRan, in(`%[iK] JobArrayId JOBID ArrayTaskId array_task_(id|string) array\.task(_id)?`)),
		orderWithout(isElement),
		all(ofArray, in(`Eligible(Time)? eligible_time time\.(eligible|planned) Planned.* AccrueTime accrue_time array\.limits\..*`)),
	)},
	{"Output is never stale", anyOf(
		all(of("sacct"), not(ended), with("hold held Nice"), in(`Priority`)),
		all(of("step", "srun"), in(`PWD`), runinkSays(`.*/sub`)),
		all(ended, in(`job_resources(\..*)?`), slurmSays(`null|\{\}|\(absent\)`)),
		all(of("sacct"), neverRan, isRow, onlyInRunink),
		all(of("sacct"), not(ended), in(`Comment comment\.job`), slurmSays(`(|"")`)),
		all(of("sacct"), neverRan, in(`DerivedExitCode derived_exit_code\..*`)),
		all(not(ended), dependencies, with("hold held begin")),
	)},
	{"Less is recorded about steps", anyOf(
		all(isStep, in(`Layout steps\.task\.distribution Dist CPUFreqReq (Alloc|Req|N|Num)?CPUS (Alloc)?TRES steps\.tres\.allocated\.(cpu|mem)\.count Tres(Per.*|Bind) (cpus-per-)?tres-.*`),
			func(d difference) bool { return !strings.Contains(d.row, ".batch") }),
		all(ended, func(d difference) bool { return d.job != nil && d.job.steps > 0 }, anyOf(in(`DerivedE(C|xitCode) derived_exit_code\..*`), all(isStep, in(`ExitCode steps\.exit_code\..*`)))),
	)},
	{"Queue settings do not apply to a started job", anyOf(
		all(of(updateCommand), refused(`ha(s|ve) started, so only|has already run`)),
		all(heldRunning, of("sacct"), isRow, onlyInRunink),
		all(heldRunning, anyOf(reasons, in(`%p %Q Priority(Long)? Eligible(Time)? eligible_time time\.(eligible|planned) Planned.*`))),
	)},
	{"Commands that have nothing to change", anyOf(
		all(of("scancel"), runinkSays("0"), refused(`Invalid job id specified|already completing or completed`)),
		all(of("scontrol"), runinkSays("0"), refused(`Job has already finished`)),
		all(of(updateCommand), given("account=", "Account="), ofArray, runinkSays("0"), refused(`no longer pending`)), // It has that account already.
		all(ended, with("ArrayTaskThrottle"), in(`ArrayTaskThrottle array_max_tasks`)),
		all(of("scontrol hold", "scontrol uhold", "scontrol requeuehold"), refused(`is held by an operator`)),
		all(of("scancel with filters"), runinkSays("0"), refused(`Access/permission denied`)),
	)},
	{"More combinations of options are accepted", anyOf(
		all(runinkSays("0"), refused(`--gpus < -N|Failed to ensure --gpus >=|(salloc|srun): error: Invalid --signal|did not request any GPU|used without either --gpus|Conflicting options, -a and -p|mutually exclusive|with and without type identification|please use one or the other|ArrayTaskThrottle is only allowed|Invalid --mem-per-[cg]pu`)),
		all(runinkSays("0"), of(updateCommand), ofArray, refused(`Job resizing not supported for job arrays`)),
		all(runinkSays("0"), of(updateCommand), with("ntasks-per-gpu"), refused(`Invalid generic resource`)),
		all(of("sacct"), given("-N", "--nodelist"), given("-L", "--allclusters"), isRow, onlyInRunink), // Only slurmdbd's log has the error.
	)},
	{"Mistakes are refused at once", all(slurmSays("0"), anyOf(
		refused(`Job dependency problem|--nice=x|deadline requires a time limit|not an eligible node`),
		all(refused(`the job needs \d+`), anyOf(not(refused(`nodes, but at most`)), with("ntasks-per-node ntasks-per-gpu gpus-per-task tres-per-task"))),
		all(with("ntasks ntasks-per-node"), refused(`tasks do not match|large enough --ntasks`)),
		all(of(updateCommand, "scontrol hold", "scontrol uhold", "scontrol release"), ofArray, inState("CANCELLED"), refused(`Job has already finished|Access/permission denied`)),
	))},
	{"Meaningless values are not copied", anyOf(
		all(with("begin StartTime EligibleTime"), in(`Planned.* time\.planned end_time`)),
		all(in(`ReqNodes`), slurmSays(`0\.00[KMG]`)),
		all(with("dependency Dependency"), with("hold held"), anyOf(all(reasons, slurmSays(`.*JobHeldAdmin.*`)), all(of("scontrol release"), refused(`Access/permission denied`)))),
		all(of("step"), with(stuckStep), runinkSays("0|4"), refused(`Unable to create step.*Requested nodes are busy`)),
		all(in(`time\.start`), slurmSays(`4294967294`)),
		all(anyOf(paths, in(`std(in|out|err)_expanded`)), anyOf(all(ofArray, slurmSays(`.*4294967294.*`)), slurmSays(`.*\(null\).*/.*|.*/.*\(null\).*`))),
		all(of("squeue --steps"), in(`StartTime %S`), not(isValue)),
	)},
}
