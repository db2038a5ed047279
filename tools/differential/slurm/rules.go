package slurm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// rule selects differences.
type rule = func(difference) bool

// in matches the fields in a list of regular expressions.
func in(list string) rule {
	pattern := fieldPattern(list)
	return func(d difference) bool { return pattern.MatchString(d.field) }
}

// of matches the classes of commands that begin with one of the words.
func of(classes ...string) rule {
	return func(d difference) bool {
		return slices.ContainsFunc(classes, func(class string) bool { return strings.HasPrefix(d.class, class) })
	}
}

// with matches the jobs that have one of the options or keys.
func with(options string) rule {
	return func(d difference) bool { return d.job.has(strings.Fields(options)...) }
}

// given matches the commands that have one of the spellings of an option.
func given(spellings ...string) rule {
	return func(d difference) bool {
		return slices.ContainsFunc(spellings, func(option string) bool { return strings.Contains(d.line, " "+option) })
	}
}

func inState(state string) rule {
	return func(d difference) bool { return d.state == state }
}

func slurmSays(pattern string) rule {
	re := regexp.MustCompile(`^(` + pattern + `)$`)
	return func(d difference) bool { return re.MatchString(strings.TrimSpace(d.slurm)) }
}

func runinkSays(pattern string) rule {
	re := regexp.MustCompile(`^(` + pattern + `)$`)
	return func(d difference) bool { return re.MatchString(strings.TrimSpace(d.runink)) }
}

// apartFrom matches values that are equal without the parts that match the pattern.
func apartFrom(pattern string) rule {
	re := regexp.MustCompile(pattern)
	clean := func(text string) string { return strings.TrimSpace(re.ReplaceAllString(text, "")) }
	return func(d difference) bool {
		return d.slurm != d.runink && re.MatchString(d.slurm+d.runink) && clean(d.slurm) == clean(d.runink)
	}
}

func all(rules ...rule) rule {
	return func(d difference) bool { return !slices.ContainsFunc(rules, func(r rule) bool { return !r(d) }) }
}

func anyOf(rules ...rule) rule {
	return func(d difference) bool { return slices.ContainsFunc(rules, func(r rule) bool { return r(d) }) }
}

func not(r rule) rule { return func(d difference) bool { return !r(d) } }

// isValue excludes the headings of tables, which must always be equal.
func isValue(d difference) bool { return d.row != "line" }

func isStep(d difference) bool { return strings.Contains(d.row, ".") }

// refused matches an exit code that goes with an error message.
func refused(pattern string) rule {
	re := regexp.MustCompile(pattern)
	return func(d difference) bool { return d.field == exitField && re.MatchString(d.refusal) }
}

// orderWithout matches orders of rows that are equal if some rows are left out.
func orderWithout(omit func(s *scenario, key string) bool) rule {
	return func(d difference) bool {
		rest := func(order string) []string {
			return slices.DeleteFunc(strings.Fields(order), func(key string) bool { return omit(d.scenario, key) })
		}
		return d.field == rowOrder && slices.Equal(rest(d.slurm), rest(d.runink))
	}
}

// orderApartFromTies matches orders of squeue's rows that differ only among jobs with equal sort keys, if some rows are left out.
func orderApartFromTies(omit func(s *scenario, key string) bool) rule {
	return func(d difference) bool {
		ranks := func(order string) (list []string) {
			for key := range strings.FieldsSeq(order) {
				if j := d.scenario.jobOf(key); j != nil && !omit(d.scenario, key) && !j.array && !j.heldRunning && !strings.Contains(d.line, "--start") {
					list = append(list, d.scenario.ranks[elementOf(key)])
				}
			}
			return list
		}
		return d.field == rowOrder && slices.Equal(ranks(d.slurm), ranks(d.runink))
	}
}

func isOver(s *scenario, key string) bool { return hasEnded(s.stateOf(key)) }

func hasEnded(state string) bool {
	return slices.Contains([]string{"COMPLETED", "FAILED", "CANCELLED", "TIMEOUT"}, state)
}

func isElement(s *scenario, key string) bool { return s.jobOf(key) != nil && s.jobOf(key).array }

func ended(d difference) bool       { return hasEnded(d.state) }
func requeued(d difference) bool    { return d.job != nil && d.job.requeued }
func heldRunning(d difference) bool { return d.job != nil && d.job.heldRunning }
func ofArray(d difference) bool     { return d.job != nil && d.job.array }

// neverRan matches the rows of jobs that no cluster has started, or that were requeued.
func neverRan(d difference) bool {
	return d.job != nil && !isStep(d) && (d.job.requeued || !d.scenario.ran[elementOf(d.row)])
}

// showsDefaultTime matches a time limit that Runink shows as the default of a partition, in minutes or as a time.
func showsDefaultTime(d difference) bool {
	return slices.ContainsFunc(d.scenario.config.Partitions, func(p Partition) bool {
		return p.DefaultTime > 0 && runinkSays(fmt.Sprintf(`#?%[1]d|(00:)?%[1]d:00`, p.DefaultTime))(d)
	})
}

// splitByGPUNumbers matches the rows of a partition in which Slurm has separated nodes that use as many GPUs, but other ones.
func splitByGPUNumbers(d difference) bool {
	partition, _, _ := strings.Cut(d.row, " ")
	usedByCount := map[string]string{}
	for key, fields := range d.slurmRows {
		if !strings.HasPrefix(key, partition+" ") {
			continue
		}
		used := fields["gres.used"]
		count, _, _ := strings.Cut(used, "(IDX:")
		if other, ok := usedByCount[count]; ok && other != used {
			return true
		}
		usedByCount[count] = used
	}
	return false
}
