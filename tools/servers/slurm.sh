# Starts the Slurm cluster whose configuration StartSlurm has written to the working directory. It runs as PID 1 in new
# mount, UTS and PID namespaces, so all daemons die when it exits. It prints "ready" when the nodes accept jobs.
#
# Arguments: the controller's host name, the directory to mount on /usr, and then NAME:CONFIGURATION for each node.
set -e
host=$1 usr=$2
shift 2
hostname "$host"
for file in passwd group hosts; do mount --bind $file /etc/$file; done
mount --bind etc /etc/slurm
mount --rbind "$usr" /usr
hash -r

await() { until eval "$1" >/dev/null 2>&1; do sleep 0.1; done; }
munged --force --socket="$PWD/munge.socket" --key-file="$PWD/munge.key" --pid-file="$PWD/munge.pid" --log-file="$PWD/log/munged" --seed-file="$PWD/munge.seed"
slurmdbd
await 'sacctmgr list cluster'
bash -e accounts.sh >&2
slurmctld -i
for node; do
	unshare --uts sh -c 'hostname $0 && slurmd -N $0 -f /etc/slurm/$1' "${node%:*}" "${node#*:}"
done
await "[ \$(sinfo -haN -t idle -r -o %N | sort -u | wc -l) = $# ]"
echo ready
# The shell must keep running, because it reaps the daemons' orphaned processes.
sleep infinity &
wait
