package cmdline

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// maxHostPattern limits the length of one item of a remote host list, and so the memory that the list expands to.
const maxHostPattern = 512

// Field is an option that was set by a field of a request, instead of a command line.
type Field struct {
	Name   string // the name of the field, for errors
	Option string // such as --ntasks=2
}

// FromFields returns the options that the fields set.
func (s Syntax) FromFields(fields []Field) (*Options, error) {
	o := newOptions(s)
	for _, f := range fields {
		if _, err := o.parse([]string{f.Option}, commandLine, f.Name+": "); err != nil {
			return nil, err
		}
	}
	return o, checkHostLists(o)
}

// RemoteJob is a batch job that a user on another host submits through this process.
type RemoteJob struct {
	Fields []Field  // override the script's #SBATCH lines
	Unset  []string // long names of options that are turned off, even if an #SBATCH line sets them
	Script string
	Argv   []string // the script's name, followed by its arguments
	Env    []string // NAME=VALUE
	Dir    string   // the absolute path against which --chdir is resolved
}

// Submission returns the request that sbatch would send, and sbatch's notices. It does not read this host's files,
// and the job inherits nothing from this process.
func (r RemoteJob) Submission(cluster string, now time.Time) (req *plain.Submission, notices []string, err error) {
	var stderr strings.Builder
	// p has no variables, because SLURM_HOSTFILE would make it read a file.
	p := &Process{Name: "sbatch", Now: now, Stderr: &stderr}
	o, optionErr := Sbatch().Options.FromFields(r.Fields)
	text, scriptErr := p.readScript("script", strings.NewReader(r.Script))
	if err := cmp.Or(optionErr, scriptErr); err != nil {
		return nil, nil, err
	}
	if err := cmp.Or(p.readDirectives(o, "script", string(text)), p.checkSupport(o), checkRemote(o, cluster)); err != nil {
		return nil, nil, err
	}
	for _, name := range r.Unset {
		o.Remove(name)
	}
	user := &Process{Name: p.Name, Env: r.Env, Stderr: &stderr}
	spec, env, script := p.JobSpec(o, r.Dir), user.ExportedEnv(o, false), &plain.Script{Text: text, Umask: 0o022}
	maps.DeleteFunc(env, func(name, _ string) bool { return strings.HasPrefix(name, plain.LimitPrefix) })
	env.Add(slicesx.Filter(r.Env, func(e string) bool { return strings.HasPrefix(e, plain.LimitPrefix) }))
	env["SLURM_SUBMIT_DIR"], spec.Name = spec.WorkDir, cmp.Or(spec.Name, p.Name)
	if user.Getenv("SLURM_UMASK") != "" {
		if script.Umask, err = user.Umask(); err != nil {
			return nil, nil, err
		}
	}
	if len(r.Argv) > 0 {
		spec.Command, script.Args = r.Argv[0], AsBytes(r.Argv[1:])
	}
	req, err = p.finishSubmission(o, spec, script, env)
	for line := range strings.Lines(stderr.String()) {
		notices = append(notices, strings.TrimSpace(strings.TrimPrefix(line, p.Name+": notice:")))
	}
	return req, notices, err
}

// checkRemote rejects the options that need the user's own host or process.
func checkRemote(o *Options, cluster string) error {
	for _, name := range []string{"nodefile", "propagate", "wait", "wrap"} {
		if o.Has(name) && (name != "propagate" || !strings.EqualFold(o.Text(name), "none")) {
			o.Fail(name, Unsupported("this option in a remote submission").WithHint("remove the option, or use sbatch"))
		}
	}
	CheckClusterName(o, cluster)
	return checkHostLists(o)
}

func checkHostLists(o *Options) error {
	for _, name := range []string{"nodelist", "exclude"} {
		if slices.ContainsFunc(notation.SplitList(o.Text(name)), func(item string) bool { return len(item) > maxHostPattern }) {
			o.Fail(name, errors.New("an item of the host list is too long"))
		}
		if strings.Contains(o.Text(name), "/") {
			o.Fail(name, Unsupported("a file of node names in a remote request").WithHint("list the nodes"))
		}
	}
	return o.Err
}
