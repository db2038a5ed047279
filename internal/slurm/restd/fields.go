package restd

import (
	"cmp"
	"maps"
	"math"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// unset, followed by the name of an option, turns that option off even if the script sets it.
const unset = "unset "

// jobFields returns the fields of a job description that are options of sbatch. Apart from priority, it has none of the
// options that sbatch ignores, because a portal's user would not see the notice.
func jobFields(v version) map[string]converter {
	all := map[string]converter{
		"account": option("account"), "array": option("array"), "clusters": option("clusters"), "comment": option("comment"),
		"constraints": option("constraint"), "container": option("container"), "dependency": option("dependency"), "licenses": option("licenses"),
		"mail_user": option("mail-user"), "name": option("job-name"), "nice": option("nice"), "partition": option("partition"),
		"priority": priority, "qos": option("qos"), "reservation": option("reservation"),

		"begin_time": timestamp("begin"), "deadline": timestamp("deadline"), "time_limit": timeLimit,

		"current_working_directory": option("chdir"), "open_mode": joined("open-mode", ","),
		"standard_input": option("input"), "standard_output": option("output"), "standard_error": option("error"),

		"nodes": joined("nodes", "-"), "required_nodes": joined("nodelist", ","), "excluded_nodes": joined("exclude", ","),
		"tasks": option("ntasks"), "tasks_per_node": option("ntasks-per-node"), "cpus_per_task": option("cpus-per-task"),
		"minimum_cpus_per_node": option("mincpus"), "memory_per_cpu": option("mem-per-cpu"), "memory_per_node": option("mem"),
		"temporary_disk_per_node": option("tmp"), "required_switches": option("switches"), "ntasks_per_tres": option("ntasks-per-gpu"),

		"tres_per_job":    tres(map[string]string{"gpu": "gpus"}),
		"tres_per_task":   tres(map[string]string{"gpu": "gpus-per-task", "cpu": "cpus-per-task"}),
		"cpus_per_tres":   tres(map[string]string{"gpu": "cpus-per-gpu"}),
		"memory_per_tres": tres(map[string]string{"gpu": "mem-per-gpu"}),
		"tres_per_node":   eachItem(func(item string) (string, error) { return "--gres=" + strings.Replace(item, "=", ":", 1), nil }),
		"wait_for_switch": eachItem(func(seconds string) (string, error) { return "--max-switch-wait=0:" + seconds, nil }),

		"hold": boolean("hold"), "overcommit": boolean("overcommit"), "exclusive": boolean("exclusive"),

		"shared":       choices("none", "--exclusive"),
		"requeue":      choices("true", "--requeue", "false", "--no-requeue"),
		"distribution": choices("block", "--distribution=block", "cyclic", "--distribution=cyclic"),
		"flags":        choices("KILL_INVALID_DEPENDENCY", "--kill-on-invalid-dep=yes", "NO_KILL_INVALID_DEPENDENCY", "--kill-on-invalid-dep=no", "TEST_NOW_ONLY", "--test-only"),
		"mail_type":    mailTypes(),
		"signal":       option("signal"),
	}
	if v == legacy {
		maps.Copy(all, map[string]converter{
			"gres": option("gres"), "gpus": option("gpus"), "gpus_per_node": option("gpus-per-node"), "gpus_per_task": option("gpus-per-task"),
			"gpu_binding": option("gpu-bind"), "cpus_per_gpu": option("cpus-per-gpu"), "memory_per_gpu": option("mem-per-gpu"),
			"get_user_environment":       boolean("get-user-env"),
			"kill_on_invalid_dependency": choices("true", "--kill-on-invalid-dep=yes", "false", "--kill-on-invalid-dep=no"),
		})
	}
	return all
}

// holdByPriority is the option for a priority of 0, which is how Slurm represents a hold.
const holdByPriority = "--hold"

// priority converts a requested priority. Slurm ignores any value but 0 from an ordinary user, and so does sbatch.
func priority(value any) ([]string, error) {
	text, err := scalar(value)
	if text == "0" {
		return []string{holdByPriority}, nil
	}
	return []string{"--priority=" + text}, err
}

// timeLimit converts minutes. Like slurmrestd, it reads Slurm's constants NO_VAL and INFINITE as no limit.
func timeLimit(value any) ([]string, error) {
	text, err := scalar(value)
	if n, parseErr := strconv.ParseUint(text, 10, 64); parseErr == nil && n >= math.MaxUint32-1 {
		text = "infinite"
	}
	return []string{"--time=" + text}, err
}

func boolean(name string) converter {
	return choices("true", "--"+name, "false", unset+name, "1", "--"+name, "0", unset+name)
}

func mailTypes() converter {
	var pairs []string
	for _, event := range append(cmdline.MailEvents(), "ALL", "NONE") {
		pairs = append(pairs, event, "--mail-type="+event)
		if flag := slurm.MailFlag(event); flag != event {
			pairs = append(pairs, flag, "--mail-type="+event)
		}
	}
	return choices(pairs...)
}

// description is the job object of a submission. Reading a field removes it, so that the unread ones can be rejected.
type description struct {
	values object
	err    error // the first error
}

func (d *description) fail(name string, err error) {
	if err != nil && d.err == nil {
		d.err = cmdline.Invalid("job.%s: %w", name, err)
	}
}

func (d *description) takeList(name string) []string {
	items, err := scalars(d.values[name])
	d.fail(name, err)
	delete(d.values, name)
	return items
}

func (d *description) take(name string) string {
	if d.values[name] == nil {
		return ""
	}
	text, err := scalar(d.values[name])
	d.fail(name, err)
	delete(d.values, name)
	return text
}

// takeEnvironment reads a list of NAME=VALUE, or the object that the legacy version has.
func (d *description) takeEnvironment() (env []string) {
	const field = "environment"
	if variables, ok := d.values[field].(object); ok {
		var list []any
		for name, value := range variables {
			text, err := scalar(value)
			d.fail(field, err)
			list = append(list, name+"="+text)
		}
		d.values[field] = list
	}
	for _, item := range d.takeList(field) {
		name, value, _ := strings.Cut(item, "=") // FirecREST omits the = if the value is empty
		if name == "" {
			d.fail(field, cmdline.Invalid("a variable name is empty"))
		}
		env = append(env, name+"="+value)
	}
	return env
}

// takeCombined reads the groups of fields that together make one option.
func (d *description) takeCombined() (fields []cmdline.Field) {
	add := func(names, option, value string) {
		fields = append(fields, cmdline.Field{Name: names, Option: "--" + option + "=" + value})
	}
	// Clients send 0 for a number of nodes that the user did not set.
	if low, high := strings.TrimLeft(d.take("minimum_nodes"), "0"), strings.TrimLeft(d.take("maximum_nodes"), "0"); low+high != "" {
		add("job.minimum_nodes or job.maximum_nodes", "nodes", strings.TrimSuffix(cmp.Or(low, "1")+"-"+high, "-"))
	}
	if signal := d.take("kill_warning_signal"); signal != "" {
		if flags := strings.Join(d.takeList("kill_warning_flags"), ","); flags == "BATCH_JOB" {
			signal = "B:" + signal
		} else if flags != "" {
			d.fail("kill_warning_flags", cmdline.Unsupported("flags other than BATCH_JOB"))
		}
		add("job.kill_warning_signal", "signal", strings.TrimSuffix(signal+"@"+d.take("kill_warning_delay"), "@"))
	}
	return fields
}

// checkConflicts rejects two fields that give one option different values, because one of them would be lost.
func checkConflicts(fields []cmdline.Field) error {
	seen := map[string]cmdline.Field{}
	for _, f := range fields {
		name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(f.Option, unset), "--"), "=")
		if other, ok := seen[name]; ok && other.Name != f.Name && other.Option != f.Option {
			return cmdline.Invalid("%s conflicts with %s", f.Name, other.Name).WithHint("send only one of them")
		}
		seen[name] = f
	}
	return nil
}
