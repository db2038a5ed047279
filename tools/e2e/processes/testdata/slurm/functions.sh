# The functions that the cases of TestSameAsSlurm use. Jobs and tasks have them too.
set -a

# await CONDITION waits for a condition.
await() { until eval "$1" >/dev/null 2>&1; do sleep 0.05; done; }

# ended JOB waits until a job has left the queue and its end is in the accounting.
ended() { await "[ -z \"\$(squeue -hj $1)\" ] && sacct -nXPj $1 -o end | grep . && ! sacct -nXPj $1 -o end | grep Unknown"; }

# recorded JOB waits until the accounting knows of a job's start. Slurm records a job that ends before that without its name and user.
recorded() { await "sacct -nXPj $1 -o state | grep RUNNING"; }

# batch [OPTION]... SCRIPT runs the text of a script for bash as a job, and prints its standard output.
# It does not use --wait, which takes Slurm seconds.
batch() {
	local name=$(mktemp -u batch.XXXXXX) id
	id=$(printf '#!/bin/bash\n%s\n' "${!#}" | sbatch --parsable -J script -o $name.out -e $name.err --open-mode=append "${@:1:$#-1}") || return
	await "[ -z \"\$(squeue -hj $id)\" ]"
	cat $name.out
	cat $name.err >&2
}

# says PHRASE COMMAND... prints the exit code of a command, and whether its output has the phrase.
says() {
	local said code
	said=$("${@:2}" 2>&1)
	code=$?
	echo "$said" >&2
	case $said in
	*"$1"*) echo "exit $code with ${1//[0-9]/}" ;;
	*) echo "exit $code without ${1//[0-9]/}" ;;
	esac
}

# show NAME... prints the node and some variables in one line. SLURM_ may be left out.
show() {
	local line=$SLURMD_NODENAME name long
	for name; do
		long=SLURM_$name
		line+=" $name=${!long-${!name-unset}}"
	done
	echo "$line"
}

# variables [NAME]... prints all variables of Slurm and of GPUs but those named, in one write. Those that differ from job to job have no value.
# docs/jobs/srun.md names the ones that only one of the two systems sets.
variables() {
	local changing='SLURM_(JOB_?ID|ARRAY_JOB_ID|TASK_PID|LAUNCH_NODE_IPADDR|SRUN_COMM_HOST|JOB_DEPENDENCY)'
	local slurms='SLURM_(CONF|WORKING_CLUSTER|NODE_ALIASES|TOPOLOGY_ADDR.*|SRUN_COMM_PORT|STEP_LAUNCHER_PORT|CPU_BIND.*|PMI2_.*|MPI_TYPE|EXPORT_ENV|SCRIPT_CONTEXT|UMASK|DISTRIBUTION|.*_PACK_GROUP_0)|SRUN_DEBUG|SLURMD_DEBUG'
	local runinks='SLURM_(TMPDIR|JOB_START_TIME|JOB_END_TIME)|SLURM_GET_USER_ENV'
	local all=$(env | grep -E '^(SLURM|SRUN_|CUDA_|ROCR_|GPU_DEVICE|ENVIRONMENT=)' | grep -vE "^($slurms|$runinks|SLURM_RLIMIT_.*|SLURM_($(IFS='|'; echo "$*")))=" | sed -E "s/^($changing)=.*/\1/" | sort)
	echo "$all"
}

# keys prints the keys of Key=Value pairs.
keys() { grep -oE '(^| )[A-Z][A-Za-z_/:]*=' | tr -d ' =' | sort -u; }

# pairs KEY... prints the pairs with these keys.
pairs() { tr ' ' '\n' | grep -E "^($(IFS='|'; echo "$*"))=" | sort; }

# cpus prints the task and the number of CPUs that it may use.
cpus() { echo "$SLURM_PROCID $(nproc)"; }

# meet COUNT NAME returns when that many processes have called it with the name, so they all ran at once.
meet() {
	mktemp "meet.$2.XXXXXX" >/dev/null
	await "[ \$(ls meet.$2.* | wc -l) -ge $1 ]"
}

set +a
