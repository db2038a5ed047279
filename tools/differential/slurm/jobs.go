package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// job is a job or array that both clusters have accepted.
type job struct {
	token, user string
	options     map[string]string // by long name, including the keys of updates
	history     []string          // the commands that have changed the job

	array       bool
	indexes     []int
	nodes       []string // where the job will run; empty if it must never start
	expires     bool     // the job is left to reach its time limit
	heldRunning bool     // the job was held after it had started
	requeued    bool
	steps       int // started in the background

	elementChanged, elementRenamed bool // by a command that named one element
}

func (j *job) key() string {
	if j == nil {
		return ""
	}
	return j.token
}

func (j *job) has(names ...string) bool {
	return j != nil && slices.ContainsFunc(names, func(name string) bool {
		_, ok := j.options[name]
		return ok
	})
}

// usage is what the jobs of a seed have requested on a node. It never decreases, so no job waits by accident.
type usage struct{ cpus, gpus int }

// value returns a random value from a list of optionTable. ok is false if the list has no value of the chosen validity.
func (s *scenario) value(list string) (value string, ok bool) {
	words := strings.Fields(list)
	wantInvalid := s.chance(3)
	words = slices.DeleteFunc(words, func(word string) bool { return strings.HasPrefix(word, "!") != wantInvalid })
	if len(words) == 0 {
		return "", false
	}
	return s.expand(strings.ReplaceAll(strings.TrimPrefix(pick(s, words...), "!"), "~", " ")), true
}

// expand replaces the words in braces.
func (s *scenario) expand(text string) string {
	for {
		before, rest, found := strings.Cut(text, "{")
		if !found {
			return text
		}
		word, after, _ := strings.Cut(rest, "}")
		text = before + s.replacement(word) + after
	}
}

func (s *scenario) replacement(word string) string {
	switch word {
	case "dir":
		return s.dir()
	case "cluster":
		return s.cluster
	case "name":
		return fmt.Sprint(pick(s, "a", "b"), s.seed%1000)
	case "state":
		return pick(s, s.manual.lists[queueStates]...)
	case "sacctstate":
		return pick(s, s.manual.lists[sacctStates]...)
	case "nodestate":
		return pick(s, s.manual.lists[nodeStates]...)
	}
	if word == "unknown" || len(s.jobs) == 0 {
		return unknownID
	}
	j := pick(s, s.jobs...)
	if word == "part" && j.array {
		return fmt.Sprint(j.token, "_", pick(s, j.indexes...))
	}
	return j.token
}

// choose adds up to count random options of the tables to options.
func (s *scenario) choose(options map[string]string, command string, count int, tables ...optionTable) {
	table := merged(tables...)
	names := s.manual.among(command, slices.Collect(maps.Keys(table)))
	for range count {
		name := pick(s, names...)
		if value, ok := s.value(table[name]); ok {
			options[name] = value
		}
	}
}

// optionalValues are the options whose value must be attached.
const optionalValues = " nice exclusive propagate immediate kill-on-bad-exit kill-command json steps "

// spell returns the options in random order and spelling.
func (s *scenario) spell(command string, options map[string]string) (words []string) {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		value, letter := quote(options[name]), s.manual.letters[command][name]
		attached := strings.Contains(optionalValues, " "+name+" ") || command == "squeue" && name == "jobs" || s.chance(50)
		short := letter != "" && s.chance(50)
		switch {
		case options[name] == "-" && short:
			words = append(words, "-"+letter)
		case options[name] == "-":
			words = append(words, "--"+name)
		case short && attached:
			words = append(words, "-"+letter+value)
		case short:
			words = append(words, "-"+letter+" "+value)
		case attached:
			words = append(words, "--"+name+"="+value)
		default:
			words = append(words, "--"+name+" "+value)
		}
	}
	s.Shuffle(len(words), func(a, b int) { words[a], words[b] = words[b], words[a] })
	return words
}

func quote(text string) string {
	if strings.ContainsAny(text, " &|?[]()*$;\"#~") {
		return "'" + text + "'"
	}
	return text
}

func (s *scenario) newJob(user string) *job {
	return &job{token: jobToken(len(s.jobs) + 1), user: user, options: map[string]string{}}
}

// submitParked submits a job with any options, which never starts.
func (s *scenario) submitParked() {
	j := s.newJob(pick(s, Ada, Ada, Ada, Bob))
	s.choose(j.options, "sbatch", s.IntN(4), labelOptions(), batchOptions())
	s.choose(j.options, "sbatch", s.IntN(4), sizeOptions())
	s.choose(j.options, "sbatch", s.IntN(3), waitOptions())
	if !j.has("begin") {
		j.options["hold"] = "-"
	}
	if s.chance(25) {
		s.makeArray(j, pick(s, "0-3", "1,3,5", "1-7:3", "2-5%2", "7", "0-2,9"))
	}
	if s.chance(5) {
		j.options[pick(s, "test-only", "quiet")] = "-"
	}
	if s.submit(j) {
		s.changed = true
		s.queryJob(j)
	}
	s.settle(nil)
}

func (s *scenario) makeArray(j *job, indexes string) {
	j.array, j.options["array"] = true, indexes
	j.indexes = map[string][]int{"0-3": {0, 1, 2, 3}, "1,3,5": {1, 3, 5}, "1-7:3": {1, 4, 7}, "2-5%2": {2, 3, 4, 5}, "7": {7}, "0-2,9": {0, 1, 2, 9}, "1-2": {1, 2}, "4,6%1": {4, 6}}[indexes]
}

// place gives a job nodes on which it fits, and options that divide it in only one way. It returns false if no nodes are free.
func (s *scenario) place(j *job, copies int) bool {
	nodes := pick(s, []string{"n2"}, []string{"n3"}, []string{"n4"}, []string{"n2", "n3"})
	tasks, cpusPerTask, gpus := pick(s, 1, 2, 2), pick(s, 1, 1, 2), pick(s, 0, 0, 1, 2)
	if nodes[0] == "n4" {
		gpus = 0
	}
	for _, name := range nodes {
		if u := s.used[name]; u.cpus+copies*tasks*cpusPerTask > 8 || u.gpus+copies*gpus > 2 || name == "n4" && s.config.Drained {
			return false
		}
	}
	for _, name := range nodes {
		s.used[name] = usage{s.used[name].cpus + copies*tasks*cpusPerTask, s.used[name].gpus + copies*gpus}
	}
	o := j.options
	j.nodes, o["nodelist"], o["partition"] = nodes, strings.Join(nodes, ","), "main"
	if len(nodes) > 1 || s.chance(30) {
		o["nodes"] = fmt.Sprint(len(nodes))
	}
	if tasks > 1 && (len(nodes) > 1 || s.chance(50)) {
		o["ntasks-per-node"] = fmt.Sprint(tasks)
	} else if tasks > 1 || s.chance(30) {
		o["ntasks"] = fmt.Sprint(tasks * len(nodes))
	}
	if cpusPerTask > 1 {
		o["cpus-per-task"] = fmt.Sprint(cpusPerTask)
	}
	if gpus > 0 {
		name := pick(s, "gres", "gpus-per-node")
		o[name] = map[string]string{"gres": "gpu:"}[name] + pick(s, "", "h100:") + fmt.Sprint(gpus)
	}
	if s.chance(40) {
		o[pick(s, "mem", "mem-per-cpu")] = pick(s, "100", "128M")
	}
	return true
}

// submitRunnable submits a job that starts, perhaps after a release or after another job.
func (s *scenario) submitRunnable() {
	j := s.newJob(Ada)
	if s.chance(25) {
		s.makeArray(j, pick(s, "1-2", "4,6%1", "7"))
	}
	if !s.place(j, max(1, len(j.indexes))) {
		return
	}
	s.choose(j.options, "sbatch", s.IntN(5), labelOptions(), batchOptions())
	if s.chance(30) {
		s.choose(j.options, "sbatch", 1, optionTable{"hold": "-", "dependency": waitOptions()["dependency"]})
	}
	s.submit(j)
	s.settle(nil)
}

// submit runs sbatch, and reports whether both clusters now have the job. Some options become #SBATCH lines.
func (s *scenario) submit(j *job) bool {
	body := fmt.Sprintf(". %s/functions.sh; listen %[1]s %s", s.dir(), scriptName(j.token))
	words, script := s.spell("sbatch", j.options), "#!/bin/bash\n"
	line := "sbatch"
	wrap := s.chance(20) && len(j.nodes) == 0
	for _, word := range words {
		if !wrap && s.chance(30) {
			script += "#SBATCH " + word + "\n"
		} else {
			line += " " + word
		}
	}
	switch {
	case wrap:
		line += " --wrap true"
	case s.chance(20):
		line += " <job.sh"
	default:
		line += " job.sh" + pick(s, "", "", " one 'two words'")
	}
	s.writeScript(script + body + "\n")
	j.history = []string{line + " " + strings.Join(lines(script)[1:], " ")}
	return s.create(j, command{class: "sbatch", line: line, parse: parseLines})
}

func (s *scenario) writeScript(text string) {
	for _, side := range s.sides() {
		s.err = cmp.Or(s.err, os.WriteFile(filepath.Join(side.dir, "job.sh"), []byte(side.resolve(text)), 0o644))
	}
}

// create runs a command that makes a job. If only one cluster accepts the job, create cancels it and ignores it from then on.
func (s *scenario) create(j *job, c command) bool {
	c.user, c.job = j.user, j
	slurm, runink := s.both(c.user, c.line)
	ids := []string{s.createdID(s.slurm, j, slurm), s.createdID(s.runink, j, runink)}
	token := j.token
	if slices.Contains(ids, "") {
		token = foreignToken
	} else {
		s.jobs = append(s.jobs, j)
	}
	for i, side := range s.sides() {
		if ids[i] == "" {
			continue
		}
		side.register(ids[i], token)
		if token == foreignToken && s.err == nil {
			_, s.err = side.run(Root, fmt.Sprintf(`scancel %s; await '[ -z "$(squeue -hj %[1]s)" ]'`, ids[i]))
		}
	}
	if slurm.code != 0 {
		s.ignoreRejectedJobs()
	}
	s.judge(c, slurm, runink)
	return token == j.token
}

// ignoreRejectedJobs ignores the failed jobs that Slurm has recorded for rejected submissions.
func (s *scenario) ignoreRejectedJobs() {
	for id := range strings.FieldsSeq(s.onlySlurm("squeue -h -t FAILED -o %F").stdout) {
		s.slurm.tokens[id] = cmp.Or(s.slurm.tokens[id], foreignToken)
	}
}

func (s *scenario) createdID(side *side, j *job, out output) string {
	if j.has("test-only") || s.err != nil {
		return ""
	}
	if j.has("quiet") && out.code == 0 && out.stdout == "" {
		out, s.err = side.run(j.user, "squeue --me -h -o %F | sort | tail -1")
	}
	_, id, found := strings.Cut(out.stdout, "SLURM_JOB_ID=")
	if !found {
		id = out.stdout
	}
	return side.submittedID(id)
}

// allocate runs srun or salloc outside a job.
func (s *scenario) allocate() {
	j, before := s.newJob(Ada), maps.Clone(s.used)
	if !s.place(j, 1) {
		return
	}
	s.used = before
	name, program := "srun", " --label env"
	if s.chance(40) {
		name, program = "salloc", " env"
		s.choose(j.options, name, s.IntN(2), allocationOptions())
	}
	s.choose(j.options, name, s.IntN(4), labelOptions())
	j.history = []string{name + " " + strings.Join(s.spell(name, j.options), " ") + program}
	j.options[name] = "-"
	s.create(j, command{class: name, line: j.history[0], parse: parseEnvironment})
	s.settle(func() bool { return s.states[j.token] != "RUNNING" })
}
