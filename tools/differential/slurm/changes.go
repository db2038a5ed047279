package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// generate runs the seed's commands. Each action is followed by queries, which are cheaper.
func (s *scenario) generate() {
	if s.seed%timeLimitSeeds == 0 {
		s.reachTimeLimit()
	}
	actions := []func(){
		s.submitParked, s.submitParked, s.submitParked, s.submitParked, s.submitRunnable, s.submitRunnable, s.submitRunnable, s.allocate,
		s.holdOrRelease, s.holdOrRelease, s.update, s.update, s.update, s.cancel, s.cancelSelected,
		s.runStep, s.runStep, s.startStep, s.signal, s.finish, s.finish, s.requeue, s.suspend, s.describe,
	}
	s.submitRunnable()
	for i := 0; i < 24 && s.err == nil && time.Since(s.began) < seedLifetime; i++ {
		pick(s, actions...)()
		for range 2 + s.IntN(4) {
			pick(s, s.squeue, s.squeue, s.squeue, s.sacct, s.sacct, s.sacct, s.sinfo, s.sinfo, s.showJob, s.showJob, s.showSite, s.showSteps, s.showEnvironment)()
		}
	}
}

// seedLifetime ends a seed on a slow machine. After five minutes, the clusters drop ended jobs from the queue, each at
// its own moment. All generated time limits are far longer.
const seedLifetime = 4 * time.Minute

// timeLimitSeeds is how rarely a seed waits for a time limit, which takes Slurm up to 90 seconds.
const timeLimitSeeds = 40

func (s *scenario) reachTimeLimit() {
	j := s.newJob(Ada)
	j.expires = true
	for !s.place(j, 1) {
		continue
	}
	j.options["time"] = "1"
	if s.submit(j) {
		s.settle(func() bool { return s.states[j.token] == "TIMEOUT" })
	}
}

// inState returns a random job or element that has one of the states in Slurm, and its job.
func (s *scenario) inState(states ...string) (key string, j *job) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.states)), func(key string) bool { return !slices.Contains(states, s.states[key]) })
	if len(keys) == 0 {
		return "", nil
	}
	key = pick(s, keys...)
	return key, s.jobOf(key)
}

func (s *scenario) hasRun(j *job) bool {
	for key, ran := range s.ran {
		if ran && strings.HasPrefix(key, j.token) {
			return true
		}
	}
	return false
}

// target returns a job, or one of its elements. It is usually one that has not ended.
func (s *scenario) target() (id string, j *job) {
	id, j = s.inState("PENDING", "RUNNING")
	if s.chance(10) {
		id, j = s.inState("COMPLETED", "FAILED", "CANCELLED")
	}
	if j != nil && s.chance(60) {
		id = j.token
	}
	return id, j
}

// change runs a command that changes a job, and reports whether it succeeded. If the job cannot run, Runink must show the
// change at once.
func (s *scenario) change(class, user, line string, j *job) bool {
	j.history = append(j.history, user+"$ "+line)
	succeeded := s.once(command{class: class, user: user, line: line, parse: parseLines, job: j})
	if succeeded == 0 && strings.HasPrefix(class, updateCommand) && j.array && s.hasRun(j) {
		s.diverge() // Slurm reports an error for some elements, and still changes the others.
	}
	namesElement := strings.Contains(line, j.token+"_")
	if succeeded == 2 && class == updateCommand+" QOS" && j.elementChanged && !namesElement {
		s.diverge() // Slurm reports success, but skips the elements that have records of their own.
	}
	j.elementChanged = j.elementChanged || namesElement
	if succeeded == 1 && (strings.HasPrefix(class, updateCommand) || class == "scontrol requeuehold" || class == "scontrol release" && !s.hasRun(j)) {
		s.diverge()
	}
	if len(j.nodes) == 0 && !s.hasRun(j) && class != "scancel" {
		s.changed = true
		s.queryJob(j)
	}
	return succeeded == 2
}

// diverge ends the seed, because a command has changed a job on only one cluster.
func (s *scenario) diverge() { s.err = cmp.Or(s.err, errDiverged) }

// actor returns who changes a job: usually its owner.
func (s *scenario) actor(j *job) string {
	return pick(s, j.user, j.user, j.user, j.user, j.user, j.user, Root, Bob)
}

func (s *scenario) holdOrRelease() {
	id, j := s.target()
	if j == nil {
		return
	}
	if s.hasRun(j) && s.chance(80) {
		return
	}
	verb := pick(s, "hold", "uhold", "release", "release")
	if verb == "release" && len(j.nodes) == 0 && !j.has("begin") {
		verb = "hold"
	}
	if verb != "release" {
		j.options["held"], j.heldRunning = "-", j.heldRunning || s.hasRun(j)
	}
	s.change("scontrol "+verb, s.actor(j), "scontrol "+verb+" "+id, j)
	s.settle(nil)
}

func (s *scenario) update() {
	id, j := s.target()
	if j == nil {
		return
	}
	keys, changes := updateKeys(), map[string]string{}
	if len(j.nodes) > 0 { // Other keys could move the job, or make it wait for resources.
		allowed := []string{"Comment", "JobName", "Name", "TimeLimit", pick(s, "Nice", "QOS", "", "", "")}
		maps.DeleteFunc(keys, func(key, _ string) bool { return !slices.Contains(allowed, key) })
	}
	s.choose(changes, updateCommand, 1, keys)
	for key, value := range changes {
		line := fmt.Sprintf("scontrol update %s=%s %s=%s", pick(s, "JobId", "jobid", "job"), id, pick(s, key, strings.ToLower(key)), quote(value))
		j.options[key] = value
		j.elementRenamed = j.elementRenamed || id != j.token && (key == "Name" || key == "JobName")
		s.change(updateCommand+" "+key, s.actor(j), line, j)
		s.settle(nil)
	}
}

func (s *scenario) cancel() {
	id, j := s.target()
	if j == nil {
		return
	}
	if s.change("scancel", s.actor(j), "scancel "+pick(s, "", "", "", "-Q ", "-v ", "--signal=KILL ", "-f ")+id, j) {
		s.settle(nil)
		s.queryJob(j)
	}
}

func (s *scenario) cancelSelected() {
	options := map[string]string{}
	s.choose(options, "scancel", 2+s.IntN(2), scancelOptions())
	user := pick(s, Ada, Ada, Bob, Root)
	line := "scancel " + strings.Join(s.spell("scancel", options), " ")
	for _, j := range s.jobs {
		j.history = append(j.history, user+"$ "+line)
	}
	s.once(command{class: "scancel with filters", user: user, line: line, parse: parseLines})
	s.settle(nil)
}

func (s *scenario) finish() {
	if key, j := s.inState("RUNNING"); j != nil {
		line := fmt.Sprintf("tell %s '%s'", scriptName(key), pick(s, "exit 0", "exit 0", "exit 3", "exit 200", "kill -KILL $$", "kill -TERM $$"))
		j.history = append(j.history, line)
		s.both(Ada, line)
		s.settle(func() bool { return s.states[key] != "RUNNING" })
		s.queryJob(j)
	}
}

// stepLayout marks a job with a step that has options for its nodes, but no task count.
const stepLayout = "step-layout"

// stuckStep marks a job with a step that Slurm never starts.
const stuckStep = "stuck-step"

// printEnvironment is the program of a step whose output is compared.
const printEnvironment = "--label /usr/bin/env"

// stepLine returns an srun command with random options.
func (s *scenario) stepLine(j *job, program string) string {
	options := map[string]string{}
	s.choose(options, "srun", s.IntN(3), stepOptions())
	// Slurm never starts a step with --relative whose number of tasks it must derive from the CPUs per task. The timeout
	// turns that into a difference, and the run continues.
	derivesTasks := options["ntasks"]+options["ntasks-per-node"]+options["overlap"] == "" && !j.has("ntasks", "ntasks-per-node")
	if options["relative"] != "" && derivesTasks && (options["cpus-per-task"] != "" || j.has("cpus-per-task")) {
		options["immediate"], j.options[stuckStep] = "10", "-"
	}
	if options["ntasks"] == "" && options["ntasks-per-node"]+options["nodes"]+options["relative"] != "" {
		j.options[stepLayout] = "-"
	}
	if options["unbuffered"] != "" && program == printEnvironment { // Slurm would cut the lines at random places.
		program = fmt.Sprintf(`/bin/sh -c '/usr/bin/env | /bin/sed "s/^/$SLURM_PROCID: /" >%s/env.$SLURM_PROCID' && /bin/cat %[1]s/env.* && /bin/rm %[1]s/env.*`, s.dir())
	}
	if kills := options["kill-on-bad-exit"]; program == failingTask && (kills == "-" || kills == "1") {
		program = oneFailingTask
	}
	return "srun " + strings.Join(append(s.spell("srun", options), program), " ")
}

const (
	failingTask = `/bin/sh -c 'exit 4'`
	// oneFailingTask leaves the other tasks to be killed, as they otherwise are only if they are slow.
	oneFailingTask = `/bin/sh -c '[ $SLURM_PROCID = 0 ] && exit 4; exec /bin/sleep 1000'`
)

func inside(key, line string) string {
	return fmt.Sprintf("inside %s '%s'", scriptName(key), strings.ReplaceAll(line, "'", `'\''`))
}

func (s *scenario) runStep() {
	key, j := s.inState("RUNNING")
	if j == nil || j.steps > 0 {
		return
	}
	line := s.stepLine(j, pick(s, printEnvironment, printEnvironment, failingTask))
	j.history = append(j.history, line)
	succeeded := s.once(command{class: "step", line: inside(key, line), parse: parseEnvironment, job: j})
	if succeeded == 1 || succeeded == 0 && j.has(stuckStep) {
		s.diverge()
	}
}

// startStep starts a step that runs until it receives a signal.
func (s *scenario) startStep() {
	key, j := s.inState("RUNNING")
	if j == nil || j.steps > 0 {
		return
	}
	j.steps++
	up := s.dir() + "/step." + scriptName(key)
	line := fmt.Sprintf(`srun -N1 -n1 /bin/sh -c ': >%s; exec /bin/sleep 1000' >/dev/null 2>&1 & until [ -e %[1]s ]; do /bin/sleep 0.05; done`, up)
	j.history = append(j.history, "start a step")
	s.once(command{class: "step", line: inside(key, line), parse: parseLines, job: j})
	s.showSteps()
}

func (s *scenario) signal() {
	key, j := s.inState("RUNNING")
	if j == nil {
		return
	}
	scope, file := pick(s, "", "-b ", "--batch ", "-f "), "signals."+scriptName(key)
	if !s.change("scancel --signal", j.user, "scancel "+scope+pick(s, "-s USR1 ", "--signal=10 ", "-sSIGUSR1 ")+key, j) {
		return
	}
	if scope != "" {
		// The next line for the script must wait for the signal, which could interrupt the reading of that line.
		s.signals[key]++
		s.query(command{class: "signals", line: fmt.Sprintf("await '[ $(wc -l <%s) -ge %d ]'; cat %[1]s", file, s.signals[key]), parse: parseLines, job: j})
	}
	if j.steps > 0 && !strings.Contains(scope, "b") { // The signal ends the step.
		s.both(Ada, fmt.Sprintf(`await '[ -z "$(squeue -hs -j %s -o %%i | grep -v batch)" ]'`, key))
	}
}

func (s *scenario) requeue() {
	key, j := s.inState("RUNNING", "RUNNING", "FAILED")
	if j == nil || j.has("srun", "salloc") {
		return
	}
	// Slurm delays a requeued job by two minutes, so the job stays held from now on.
	if s.change("scontrol requeuehold", j.user, "scontrol requeuehold "+key, j) {
		j.requeued, j.nodes = true, nil
		delete(j.options, "begin")
		for _, side := range s.sides() {
			s.err = cmp.Or(s.err, os.RemoveAll(filepath.Join(side.dir, "fifo."+scriptName(key))))
		}
		s.settle(nil)
		s.queryJob(j)
	}
}

func (s *scenario) suspend() {
	key, j := s.inState("RUNNING")
	if j == nil || !s.change("scontrol suspend", pick(s, Root, Root, Root, Ada), "scontrol suspend "+key, j) {
		return
	}
	s.settle(nil)
	s.queryJob(j)
	// Slurm's nodes suspend and resume a job seconds after the commands have returned, and drop its signals until then.
	s.onlySlurm(fmt.Sprintf(`await 'grep "^State:.T" /proc/$(<pid.%s)/status'`, scriptName(key)))
	s.change("scontrol resume", Root, "scontrol resume "+key, j)
	s.onlySlurm(inside(key, "true"))
	s.settle(nil)
}

// onlySlurm runs a line that Runink must not need.
func (s *scenario) onlySlurm(line string) (out output) {
	if s.err == nil {
		out, s.err = s.slurm.run(Ada, line)
	}
	return out
}

// describe runs a command that needs no job.
func (s *scenario) describe() {
	name := pick(s, commands()...)
	option := pick(s, s.manual.among(name, strings.Fields(helpOptions))...)
	s.query(command{class: name + " --" + option, line: name + " --" + option, parse: parseNothing})
	s.query(command{class: "--version", line: name + " --version | grep -o ' 2[0-9.]*'", parse: parseLines})
}
