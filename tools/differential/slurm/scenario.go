package slurm

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

//go:embed functions.sh
var functions string

// command is a line of bash that runs on both clusters.
type command struct {
	class, line string
	user        string // Ada if empty
	parse       parser
	job         *job // the job that the command is about, if any
}

// scenario is the run of one seed. After the first error in err, it runs no more commands.
type scenario struct {
	*Judge
	*rand.Rand
	seed    uint64
	config  Configuration
	began   time.Time
	jobs    []*job
	states  map[string]string // Slurm's state of each job and array element, at the last call of settle
	ranks   map[string]string // like states, with the values by which squeue sorts
	ran     map[string]bool   // the jobs and elements that have started
	signals map[string]int    // sent to the script of each job and element
	used    map[string]usage  // by node
	// changed is set while the last change has not been followed by a query. That query must show the change at once.
	changed  bool
	failures map[string]*failure // by class of command and field
	err      error
}

// errDiverged ends a seed whose clusters are in different states. The cause is a failure, or an intended difference.
var errDiverged = errors.New("the clusters have diverged")

// agreementTimeout is how long the clusters may take to agree. Slurm applies the changes of its scheduler and accounting later.
// Only a difference waits this long.
const agreementTimeout = 2 * time.Minute

// Run runs the commands of one seed, and describes each class of unintended differences. It returns an error only if it
// cannot run the commands.
func (j *Judge) Run(seed uint64) (failures []string, err error) {
	s := &scenario{
		Judge: j, Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, began: time.Now(),
		used: map[string]usage{}, ran: map[string]bool{}, signals: map[string]int{}, failures: map[string]*failure{},
	}
	if err := s.prepare(); err != nil {
		return nil, err
	}
	s.generate()
	j.seeds++
	if errors.Is(s.err, errDiverged) {
		j.divergedSeeds++
		s.err = nil
	}
	s.both(Root, `scancel -u ada; scancel -u bob; await '[ -z "$(squeue -h -o %i)" ]'`)
	return s.report(), s.err
}

func (s *scenario) prepare() error {
	parent := filepath.Join(s.home, fmt.Sprintf("%d-%06d", s.seed%1e6, s.began.Unix()%1e6)) // A longer number could look like a job ID.
	s.config = s.chooseConfiguration()
	for i, side := range s.sides() {
		dir := filepath.Join(parent, fmt.Sprint(i))
		side.beginSeed(dir, filepath.Join(parent, "D"))
		err := errors.Join(os.MkdirAll(dir+"/sub", 0o777), os.Chmod(dir, 0o777), os.Chmod(dir+"/sub", 0o777),
			os.WriteFile(dir+"/functions.sh", []byte(functions), 0o644), os.WriteFile(dir+"/hosts", []byte("n2\nn3\n"), 0o644))
		if err := errors.Join(err, side.Configure(s.config)); err != nil {
			return err
		}
	}
	for _, user := range []string{Ada, Bob, Root} {
		s.both(user, "cd "+s.dir()+" && . ./functions.sh && export SIZE=large && unset OLDPWD && umask 0")
	}
	return s.err
}

func (s *scenario) dir() string { return s.slurm.sharedName }

func (s *scenario) chooseConfiguration() Configuration {
	c := Configuration{Drained: s.chance(20)}
	defaultName := pick(s, "main", "main", "main", "gpu")
	priorities := pick(s, []int{2, 2}, []int{1, 2}, []int{2, 1}) // Slurm remembers the highest priority of earlier seeds.
	for i, name := range []string{"main", "gpu"} {
		c.Partitions = append(c.Partitions, Partition{
			Name: name, Default: name == defaultName, MaxTime: pick(s, 0, 60, 2880), DefaultTime: pick(s, 0, 30, 45),
			MemoryPerCPU: pick(s, 64, 100, 128), Priority: priorities[i], Tier: 1,
		})
	}
	return c
}

func (s *scenario) chance(percent int) bool { return s.IntN(100) < percent }

func pick[T any](s *scenario, choices ...T) T { return choices[s.IntN(len(choices))] }

// both runs a line on both clusters at the same time.
func (s *scenario) both(user, line string) (slurm, runink output) {
	if s.err != nil {
		return slurm, runink
	}
	var slurmErr, runinkErr error
	var wg sync.WaitGroup
	wg.Go(func() { slurm, slurmErr = s.slurm.run(user, line) })
	runink, runinkErr = s.runink.run(user, line)
	wg.Wait()
	s.err = errors.Join(slurmErr, runinkErr)
	return slurm, runink
}

// once runs a command that cannot be repeated, and reports on how many clusters it succeeded.
func (s *scenario) once(c command) (succeeded int) {
	slurm, runink := s.both(cmp.Or(c.user, Ada), c.line)
	return s.judge(c, slurm, runink)
}

func (s *scenario) judge(c command, slurm, runink output) (succeeded int) {
	if s.err != nil {
		return 0
	}
	if s.Trace != nil {
		fmt.Fprintf(s.Trace, "%5.1f %s$ %s # exit %d, %d\n", time.Since(s.began).Seconds(), c.user, c.line, slurm.code, runink.code)
	}
	s.record(s.compare(c, slurm, runink), fmt.Sprintf("Slurm's errors: %q; Runink's: %q", slurm.stderr, runink.stderr))
	for _, out := range []output{slurm, runink} {
		if out.code == 0 {
			succeeded++
		}
	}
	return succeeded
}

// query runs a command that changes nothing. While the results differ, it asks Slurm again. Directly after a change,
// Runink's first answer counts.
func (s *scenario) query(c command) {
	user := cmp.Or(c.user, Ada)
	slurm, runink := s.both(user, c.line)
	for start := time.Now(); s.err == nil && time.Since(start) < agreementTimeout && s.hasNewFailure(s.compare(c, slurm, runink)); {
		pause(start)
		if s.changed {
			slurm, s.err = s.slurm.run(user, c.line)
		} else {
			slurm, runink = s.both(user, c.line)
		}
	}
	s.changed = false
	s.judge(c, slurm, runink)
}

// pause sleeps between two polls. It ends just after a full second at the latest, which is when Slurm schedules.
func pause(start time.Time) {
	const schedulingTime = 60 * time.Millisecond
	untilScheduled := time.Until(time.Now().Truncate(time.Second).Add(time.Second + schedulingTime))
	time.Sleep(min(untilScheduled, 100*time.Millisecond+2*time.Since(start)))
}

// settle waits until both clusters have the same jobs in the same lasting states, and until done holds. done may be nil.
func (s *scenario) settle(done func() bool) {
	s.changed = false
	c := command{class: "states", line: "squeue -hr -S i -t all -o '%i|%T|%r|%P|%Q' -j " + s.allTokens(), parse: parseCells([]string{"%i", "%T", "%r", "%P", "%Q"}, "|")}
	if len(s.jobs) == 0 {
		return
	}
	if s.singletonsMayDiffer() {
		s.diverge()
	}
	for start := time.Now(); s.err == nil; pause(start) {
		slurm, runink := s.both(Ada, c.line)
		s.states, s.ranks = map[string]string{}, map[string]string{}
		lasting := true
		for _, r := range c.parse(s.slurm.normalize(slurm.stdout)) {
			s.states[r.key], s.ranks[r.key] = r.fields["%T"], r.fields["%P"]+r.fields["%T"]+r.fields["%Q"]
			s.ran[r.key] = s.ran[r.key] || r.fields["%T"] != "PENDING" && r.fields["%T"] != "CANCELLED"
			lasting = lasting && r.fields["%T"] != "COMPLETING" && (r.fields["%T"] != "PENDING" || r.fields["%r"] != "None")
		}
		differences := s.compare(c, slurm, runink).unexplained()
		if len(differences) == 0 && lasting && s.scriptsAreListening() && (done == nil || done()) {
			return
		}
		if time.Since(start) > s.longestWait() {
			s.giveUp(c, slurm, runink, differences)
			return
		}
	}
}

// singletonsMayDiffer reports whether a singleton may meet a renamed element, for which Runink compares the array's name.
func (s *scenario) singletonsMayDiffer() bool {
	return slices.ContainsFunc(s.jobs, func(j *job) bool { return j.elementRenamed }) &&
		slices.ContainsFunc(s.jobs, func(j *job) bool {
			return j.options["dependency"] == "singleton" || j.options["Dependency"] == "singleton"
		})
}

// longestWait returns how long the clusters may take to settle.
func (s *scenario) longestWait() time.Duration {
	const expiry = 2 * time.Minute
	if slices.ContainsFunc(s.jobs, func(j *job) bool { return j.expires && s.states[j.token] != "TIMEOUT" }) {
		return agreementTimeout + expiry
	}
	return agreementTimeout
}

func (s *scenario) giveUp(c command, slurm, runink output, differences []difference) {
	s.judge(c, slurm, runink)
	if len(differences) == 0 {
		stuck := difference{class: c.class, line: c.line, field: "progress", slurm: s.slurm.normalize(slurm.stdout), scenario: s}
		s.record(comparison{1, []difference{stuck}}, "")
	}
	s.err = errDiverged
}

func (s *scenario) scriptsAreListening() bool {
	for key, state := range s.states {
		for _, side := range s.sides() {
			if _, err := os.Stat(filepath.Join(side.dir, "fifo."+scriptName(key))); state == "RUNNING" && err != nil {
				return false
			}
		}
	}
	return true
}

// scriptName returns the name under which the script of a job or element listens. It must not be a token.
func scriptName(key string) string { return strings.TrimPrefix(key, tokenPrefix) }

func (s *scenario) allTokens() string {
	var tokens []string
	for _, j := range s.jobs {
		tokens = append(tokens, j.token)
	}
	return strings.Join(tokens, ",")
}

func (s *scenario) jobOf(key string) *job {
	if at := slices.IndexFunc(s.jobs, func(j *job) bool { return strings.HasPrefix(key, j.token) }); at >= 0 {
		return s.jobs[at]
	}
	return nil
}

// elementOf returns the key of a row's job or element. For several elements, it returns the first.
func elementOf(key string) string {
	key, _, _ = strings.Cut(key, "#")
	key, _, _ = strings.Cut(key, ".")
	if at := strings.IndexAny(key, ",-%]"); at >= 0 {
		key = strings.Replace(key[:at], "[", "", 1)
	}
	return key
}

// stateOf returns the state of a row in Slurm, which may list a cancelled array without its indexes.
func (s *scenario) stateOf(key string) string {
	return cmp.Or(s.states[elementOf(key)], s.states[s.jobOf(key).key()])
}
