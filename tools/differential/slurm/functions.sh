# Functions for the generator's shells and for its jobs.

# await CONDITION polls until the condition succeeds.
await() { until eval "$1" >/dev/null 2>&1; do sleep 0.1; done; }

# listen DIRECTORY NAME is the body of a job. It runs the lines that it receives from `inside` and `tell`.
listen() {
	local home=$1 name=$2${SLURM_ARRAY_TASK_ID:+_$SLURM_ARRAY_TASK_ID} line
	umask 0
	trap "echo USR1 >>$home/signals.$name" USR1
	echo $$ >"$home/pid.$name"
	rm -f "$home/new.$name" "$home/reply.$name"
	mkfifo "$home/new.$name" "$home/reply.$name"
	exec 8<>"$home/new.$name" 9<>"$home/reply.$name"
	mv "$home/new.$name" "$home/fifo.$name"
	while true; do
		read -ru 8 line || continue
		eval "$line" >"$home/stdout.$name" 2>"$home/stderr.$name"
		echo $? >&9
	done
}

# inside NAME LINE runs a line in a job's script, and returns its output and exit code.
inside() {
	local code
	echo "$2" 1<>"fifo.$1"
	read -r code <>"reply.$1"
	cat "stdout.$1"
	cat "stderr.$1" >&2
	return "$code"
}

# tell NAME LINE sends a line that ends a job's script.
tell() {
	echo "$2" 1<>"fifo.$1"
	rm "fifo.$1"
}
