package cmdline

import (
	"slices"
	"strconv"
	"strings"
)

// SubmissionVariables returns the environment variables that sbatch, salloc and srun have in common, with the given
// command's prefix.
func SubmissionVariables(prefix string) string {
	const names = ` _ACCOUNT _ACCTG_FREQ _BURST_BUFFER=bb _CLUSTER_CONSTRAINT _CLUSTERS _CONSTRAINT _CORE_SPEC _CPU_FREQ_REQ=cpu-freq _CPUS_PER_GPU
		 _DEBUG=verbose _DELAY_BOOT _EXCLUSIVE _GPU_BIND _GPU_FREQ _GPUS _GPUS_PER_NODE _GPUS_PER_SOCKET _GPUS_PER_TASK _GRES _GRES_FLAGS _HINT _MEM_BIND
		 _MEM_PER_CPU _MEM_PER_GPU _MEM_PER_NODE=mem _NETWORK _NO_KILL _OVERCOMMIT _PARTITION _POWER _PROFILE _QOS _REQ_SWITCH=switches _RESERVATION
		 _SIGNAL _SPREAD_JOB _THREAD_SPEC _THREADS_PER_CORE _TIMELIMIT=time _TRES_PER_TASK _USE_MIN_NODES _WAIT4SWITCH=max-switch-wait _WCKEY `
	return " SLURM_HINT" + strings.ReplaceAll(names, " _", " "+prefix+"_")
}

// OptionsFromEnv returns the options of a command that are set by environment variables.
func (p *Process) OptionsFromEnv(s Syntax) *Options {
	o := newOptions(s)
	p.ReadVariables(o, "SLURM_CLUSTERS "+s.Variables)
	return o
}

// ReadVariables sets options from the environment. list has the format of Syntax.Variables.
func (p *Process) ReadVariables(o *Options, list string) {
	for entry := range strings.FieldsSeq(list) {
		name, long, hasOptionName := strings.Cut(entry, "=")
		text, found := p.lookupEnv(name)
		if !found {
			continue
		}
		if !hasOptionName {
			_, long, _ = strings.Cut(strings.ToLower(name), "_")
			long = strings.ReplaceAll(long, "_", "-")
		}
		if at := slices.IndexFunc(o.table, func(opt option) bool { return opt.names[0] == long }); at >= 0 && o.table[at].isSetBy(text) {
			o.set(o.table[at], setting{text: text, from: variable, location: name + ": "})
		}
	}
}

// isSetBy reports whether a variable with this value sets the option. As in Slurm, an empty variable sets an option
// that needs no value.
func (opt option) isSetBy(text string) bool {
	text = strings.ToLower(text)
	switch opt.value {
	case "=":
		return text != ""
	case "?":
		return text != "0" && text != "no"
	}
	n, err := strconv.Atoi(text)
	return err == nil && n != 0 || slices.Contains([]string{"", "yes", "true", "t"}, text)
}
