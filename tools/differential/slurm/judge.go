package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Judge runs seeds on two clusters, and collects the differences.
type Judge struct {
	// Trace receives every command, if it is not nil.
	Trace io.Writer

	slurm, runink *side
	manual        *manual
	home, cluster string

	seeds, divergedSeeds int

	commands, cases int
	excusedCommands int
	excused         map[string]int // cases, by behaviour
}

// failure is a class of differences that no behaviour explains.
type failure struct {
	first  difference
	stderr string
	count  int
}

// New starts shells on both clusters, and reads Slurm's manual below root. Jobs must be able to write to home, and
// cluster is the name of both clusters. The caller must call Close.
func New(ctx context.Context, slurm, runink Cluster, root, home, cluster string) (j *Judge, err error) {
	j = &Judge{
		home: home, cluster: cluster, excused: map[string]int{},
		slurm:  &side{Cluster: slurm, name: "Slurm", firstID: SlurmFirstID, shells: map[string]*shell{}},
		runink: &side{Cluster: runink, name: "Runink", firstID: RuninkFirstID, shells: map[string]*shell{}},
	}
	for _, s := range j.sides() {
		for _, user := range []string{Ada, Bob, Root} {
			sh, err := startShell(ctx, s.Cluster, user)
			if err != nil {
				return nil, errors.Join(err, j.Close())
			}
			s.shells[user] = sh
		}
	}
	if j.manual, err = readManual(root, j.slurm.shells[Ada]); err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return j, nil
}

func (j *Judge) sides() []*side { return []*side{j.slurm, j.runink} }

// Close stops the shells.
func (j *Judge) Close() (err error) {
	for _, s := range j.sides() {
		for _, sh := range s.shells {
			err = errors.Join(err, sh.close())
		}
	}
	return err
}

// Commands returns the number of commands whose results have been compared.
func (j *Judge) Commands() int { return j.commands }

func (d difference) group() string { return d.class + ": " + d.field }

// unexplained returns the differences that no behaviour explains.
func (c comparison) unexplained() []difference {
	return slices.DeleteFunc(slices.Clone(c.differences), func(d difference) bool { return explain(d) != "" })
}

// hasNewFailure reports whether a comparison has a class of failure that has not been recorded yet.
func (s *scenario) hasNewFailure(c comparison) bool {
	return slices.ContainsFunc(c.unexplained(), func(d difference) bool { return s.failures[d.group()] == nil })
}

func (s *scenario) record(c comparison, stderr string) {
	s.commands++
	s.cases += c.cases
	if len(c.unexplained()) < len(c.differences) {
		s.excusedCommands++
	}
	for _, d := range c.differences {
		if name := explain(d); name != "" {
			s.excused[name]++
			continue
		}
		if s.failures[d.group()] == nil {
			s.failures[d.group()] = &failure{first: d, stderr: stderr}
		}
		s.failures[d.group()].count++
	}
}

// report describes each class of unintended differences, with its first case.
func (s *scenario) report() (texts []string) {
	for _, group := range slices.Sorted(maps.Keys(s.failures)) {
		f := s.failures[group]
		d := f.first
		text := fmt.Sprintf("%s (%d cases)\n\tSlurm %q, Runink %q in %s %s\n\tcommand: %s\n", group, f.count, d.slurm, d.runink, d.row, d.state, d.line)
		if d.job != nil {
			text += "\tjob: " + strings.Join(d.job.history, "; ") + "\n"
		}
		if d.field == exitField {
			text += "\t" + f.stderr + "\n"
		}
		texts = append(texts, text+fmt.Sprintf("\trepeat: make soak-slurm SEED=%d COMMANDS=1", s.seed))
	}
	return texts
}

// Summary reports how much was compared, and the share that the intended differences exclude.
func (j *Judge) Summary() string {
	share := func(n, of int) string {
		return fmt.Sprintf("%d of %d (%.2f%%)", n, of, 100*float64(n)/float64(max(1, of)))
	}
	var text strings.Builder
	total := 0
	for _, b := range Behaviours() {
		total += j.excused[b.Name]
		fmt.Fprintf(&text, "%8d  %s\n", j.excused[b.Name], b.Name)
	}
	options, refused, ignored := 0, 0, 0
	for command, letters := range j.manual.letters {
		options += len(letters)
		refused += len(j.manual.among(command, Refused(command)))
		ignored += len(j.manual.among(command, Ignored(command)))
	}
	fmt.Fprintf(&text, "intended differences: %s cases, in %s commands\n", share(total, j.cases), share(j.excusedCommands, j.commands))
	fmt.Fprintf(&text, "seeds that ended early, because the clusters had diverged: %s\n", share(j.divergedSeeds, j.seeds))
	fmt.Fprintf(&text, "options and update keys: %s are refused, and %s are ignored", share(refused, options), share(ignored, options))
	return text.String()
}

// CheckRefusals checks that Runink refuses each option of Refused, and names the option.
func (j *Judge) CheckRefusals() (result error) {
	for command := range j.manual.letters {
		for _, name := range j.manual.among(command, Refused(command)) {
			spellings := []string{"--" + name + "=1", "--" + name}
			if command == updateCommand {
				spellings = []string{"JobId=" + unknownID + " " + name + "=1"}
			}
			refused := false
			for _, words := range spellings {
				out, err := j.runink.shells[Ada].run(command + " " + words)
				if err != nil {
					return err
				}
				named := strings.Contains(out.stderr, name) || name == "het-group" && strings.Contains(out.stderr, "heterogeneous")
				refused = refused || out.code != 0 && strings.Contains(out.stderr, "Runink does not support") && named
			}
			if !refused {
				result = errors.Join(result, fmt.Errorf("%s does not refuse %s by name", command, name))
			}
		}
	}
	return result
}
