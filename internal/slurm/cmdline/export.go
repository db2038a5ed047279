package cmdline

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/runink/runink/internal/slurm/job/plain"
)

// Environment holds the variables of a job or task.
type Environment map[string]string

// List returns the variables as sorted NAME=VALUE strings.
func (e Environment) List() (out []string) {
	for name, value := range e {
		out = append(out, name+"="+value)
	}
	slices.Sort(out)
	return out
}

// Add sets the variables from a list of NAME=VALUE strings.
func (e Environment) Add(list []string) {
	for _, item := range list {
		if name, value, ok := strings.Cut(item, "="); ok {
			e[name] = value
		}
	}
}

// ExportedEnv returns the variables that --export selects. Slurm's own variables are always included.
//
// The --export list may contain both ALL and NAME=VALUE while NAME is also set in the caller's environment. As in
// Slurm, a step then always gets the value from the environment. A batch job gets the value from the environment
// only if ALL comes after NAME=VALUE in the list.
func (p *Process) ExportedEnv(o *Options, forStep bool) Environment {
	items, err := splitExport(o.Text("export"))
	o.Fail("export", err)
	exportAll, allIndex := exportsAll(o), slices.IndexFunc(items, isAll)
	env := Environment{}
	for _, e := range p.Env {
		if name, value, ok := strings.Cut(e, "="); ok && (exportAll || strings.HasPrefix(name, "SLURM") || slices.Contains(items, name)) {
			env[name] = value
		}
	}
	callerEnv := maps.Clone(env)
	for at, item := range items {
		if name, value, ok := strings.Cut(item, "="); ok && name == "" {
			o.Fail("export", errors.New("a variable name is empty"))
		} else if callerValue, set := callerEnv[name]; ok && set && callerValue != value && exportAll && (forStep || at < allIndex) {
			p.Notice("--export includes ALL, so %.60s keeps its value from the environment; to change it, set the variable before the command", name)
		} else if ok {
			env[name] = value
		}
	}
	exportLimits(o, env)
	return env
}

// ExportOptions sets the environment variables that mirror the options of sbatch or salloc. If the job is submitted
// from inside another job, the inherited values are removed.
func (p *Process) ExportOptions(o *Options, env Environment) {
	set := func(name, value string) {
		delete(env, name)
		if value != "" {
			env[name] = value
		}
	}
	for _, option := range []string{"gpus", "gpus-per-node", "gpus-per-task", "ntasks-per-core", "ntasks-per-gpu", "ntasks-per-node", "ntasks-per-socket", "threads-per-core"} {
		set("SLURM_"+strings.ToUpper(strings.ReplaceAll(option, "-", "_")), o.Text(option))
	}
	set("SLURM_JOB_DEPENDENCY", o.Text("dependency"))
	set("SLURM_CONTAINER", o.Text("container"))
	set(arbitraryNodes, strings.Join(p.TaskNodes(o), ","))
	// SLURM_GPU_BIND and SLURM_DISTRIBUTION may also come from the user's shell profile, as defaults for the job's
	// steps. Their inherited values are therefore kept if the option is not given.
	if binding := GPUBinding(o); binding != "" {
		env["SLURM_GPU_BIND"] = binding
	}
	if order := Distribution(o); order == "block" || order == "cyclic" || order == "arbitrary" {
		env["SLURM_DISTRIBUTION"] = o.Text("distribution")
	} else if order != "" && order != "*" {
		p.Notice("Runink ignores --distribution=%.40s", o.Text("distribution"))
	} else if env["SLURM_DISTRIBUTION"] == "arbitrary" && env[arbitraryNodes] == "" {
		delete(env, "SLURM_DISTRIBUTION")
	}
}

func exportsAll(o *Options) bool {
	items, _ := splitExport(o.Text("export")) // the error is reported when the environment is built
	return !o.Has("export") || slices.ContainsFunc(items, isAll)
}

func isAll(item string) bool { return strings.EqualFold(item, "ALL") }

// stepExport is the variable that gives srun a default for --export.
const stepExport = "SLURM_EXPORT_ENV"

// passOnExport makes the script's steps inherit --export, if the cluster imitates Slurm 24.11.
func (p *Process) passOnExport(ctx context.Context, o *Options, env Environment) error {
	if !o.Has("export") || isAll(o.Text("export")) || env[stepExport] != "" {
		return nil
	}
	settings, err := p.Settings(ctx)
	if settings.Release == plain.Release2411 {
		env[stepExport] = o.Text("export")
	}
	return err
}

// noteStepExport prints a notice if the script's steps would get a different environment in Slurm. Slurm applies
// sbatch's --export list to the steps too. By default Runink does not, because scripts expect their steps to receive the
// variables that the script sets.
func (p *Process) noteStepExport(o *Options, script []byte, env Environment) {
	if exportsAll(o) || env[stepExport] != "" || bytes.Contains(script, []byte("_EXPORT_ENV")) {
		return
	}
	for line := range strings.Lines(string(script)) {
		if !strings.HasPrefix(strings.TrimSpace(line), "#") && strings.Contains(line, "srun ") && !strings.Contains(line, "--export") {
			p.Notice("unlike in Slurm, srun does not inherit --export and passes on all of the script's variables; pass --export to srun, or set SLURM_EXPORT_ENV in the script")
			return
		}
	}
}

// splitExport splits text at commas. An item or value that starts with a quote extends to the matching quote, and
// both quotes are removed. Quotes in the middle of a value also protect commas, but are kept.
func splitExport(text string) (items []string, err error) {
	var item []byte
	var quote byte
	text += ","
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\'') && slices.Index(item, '=') == len(item)-1:
			quote = c
		case quote == 0 && (c == '"' || c == '\''):
			end := closingQuote(text, i)
			item, i = append(item, text[i:end+1]...), end
		case quote == 0 && c == ',':
			items, item = append(items, string(item)), nil
		default:
			item = append(item, c)
		}
	}
	if quote != 0 {
		return nil, errors.New("unterminated quote")
	}
	return items, nil
}

// closingQuote returns the index of the quote that closes the quote at start. If there is no closing quote, it
// returns start. An apostrophe is not closed by a quote in a later item, as in A=it's,B=that's.
func closingQuote(text string, start int) int {
	inside, _, closed := strings.Cut(text[start+1:], text[start:start+1])
	before, _ := utf8.DecodeLastRuneInString(text[:start])
	afterWord := unicode.IsLetter(before) || unicode.IsDigit(before)
	if !closed || afterWord && (strings.Contains(inside, "=") || strings.HasSuffix(inside, ",")) {
		return start
	}
	return start + 1 + len(inside)
}
