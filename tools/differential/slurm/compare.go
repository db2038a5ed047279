package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The values and fields that are not printed by a command.
const (
	absent    = "(absent)"
	exitField = "exit code"
	rowField  = "row"
	rowOrder  = "order of rows"
)

// difference is a case in which the clusters disagree.
type difference struct {
	class, line   string // the kind of command, and the command
	row, field    string
	slurm, runink string
	job           *job   // the job that the row or command is about, if any
	refusal       string // what the clusters wrote to standard error
	state         string // of that row in Slurm
	scenario      *scenario
	slurmRows     map[string]map[string]string // all rows of Slurm's output, by key
}

// comparison holds the cases of one command.
type comparison struct {
	cases       int
	differences []difference
}

func (s *scenario) compare(c command, slurm, runink output) (result comparison) {
	var slurmRows map[string]map[string]string
	add := func(key, field, want, got string) {
		result.cases++
		j := cmp.Or(s.jobOf(key), c.job)
		if j != nil && j.array { // Slurm gives the array's ID to its last element.
			want, got = strings.ReplaceAll(want, elementToken, j.token), strings.ReplaceAll(got, elementToken, j.token)
		}
		if !equivalent(field, want, got, time.Since(s.began)) {
			result.differences = append(result.differences, difference{c.class, c.line, key, field, want, got, j, slurm.stderr + runink.stderr, s.stateOf(cmp.Or(key, c.job.key())), s, slurmRows})
		}
	}
	add("", exitField, strconv.Itoa(slurm.code), strconv.Itoa(runink.code))
	if slurm.code != 0 && runink.code != 0 || slurm.code != runink.code {
		return result
	}
	want, wantOrder := index(c.parse(s.slurm.normalize(slurm.stdout)))
	got, gotOrder := index(c.parse(s.runink.normalize(runink.stdout)))
	slurmRows = want
	for _, key := range union(want, got) {
		if want[key] == nil || got[key] == nil {
			add(key, rowField, rowText(want[key]), rowText(got[key]))
			continue
		}
		for _, field := range union(want[key], got[key]) {
			a, b := valueOf(want[key], field), valueOf(got[key], field)
			if isLast(want[key], field) != isLast(got[key], field) { // The keys that follow are cases of their own.
				a, b = strings.TrimSpace(a), strings.TrimSpace(b)
			}
			if field == keyOrder {
				a, b = common(strings.Fields(a), got[key]), common(strings.Fields(b), want[key])
			}
			add(key, field, a, b)
		}
	}
	if len(want) > 1 {
		add("", rowOrder, common(wantOrder, got), common(gotOrder, want))
	}
	return result
}

// loneElement matches a list of one index, which names the same row as the index.
var loneElement = regexp.MustCompile(`_\[(\d+)(%\d+)?\]`)

// index returns the rows of this seed by unique keys, and the order of the keys.
func index(rows []row) (byKey map[string]map[string]string, order []string) {
	byKey = map[string]map[string]string{}
	seen := map[string]int{}
	for _, r := range rows {
		if strings.HasPrefix(r.key, foreignToken) {
			continue
		}
		key := loneElement.ReplaceAllString(r.key, "_$1")
		if seen[key]++; seen[key] > 1 {
			key += fmt.Sprint("#", seen[key])
		}
		byKey[key], order = r.fields, append(order, key)
	}
	return byKey, order
}

func union[V any](a, b map[string]V) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Keys(a)), slices.Collect(maps.Keys(b))))))
}

// common returns the keys that the other side has too. The missing ones are cases of their own.
func common[V any](keys []string, other map[string]V) string {
	return strings.Join(slices.Compact(slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		_, ok := other[key]
		return !ok
	})), " ")
}

func isLast(record map[string]string, key string) bool {
	return strings.HasSuffix(record[keyOrder], " "+key)
}

func valueOf(fields map[string]string, name string) string {
	if value, ok := fields[name]; ok {
		return value
	}
	return absent
}

func rowText(fields map[string]string) string {
	if fields == nil {
		return absent
	}
	return fmt.Sprintf("%.200s", fmt.Sprint(fields))
}

var (
	// elapsedFields depend on how long the clusters took.
	elapsedFields = fieldPattern(`%M %L TimeUsed TimeLeft PendingTime TIME RunTime SecsPreSuspend Elapsed(Raw)? CPUTime(RAW)? Planned(CPU(RAW)?)? Suspended
		(steps\.)?time\.(elapsed|suspended|planned) pre_sus_time`)
	// measuredFields hold usage, load or process IDs.
	measuredFields = fieldPattern(`(Total|User|System|Ave)CPU MaxRSS (CPUs?Load|FreeMem|%O|%e) (steps\.)?time\.(user|system|total)\.\w+ cpu_load free_mem
		(cpus\.load|memory\.free)\.\w+ steps\.tres\.requested\.max\.mem\.count SLURM_TASK_PID`)

	momentPattern   = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d|\w{3} \w{3} \d\d \d\d:\d\d:\d\d \d{4}|\b1[7-9]\d{8}\b`)
	durationPattern = regexp.MustCompile(`^#?(?:(\d+)-)?(?:(\d+):)??(?:(\d+):)?(\d+)$`)
	quantityPattern = regexp.MustCompile(`^ *#?(\d[\d:.]*[KMG]?(-[\d.]+)?)?\s*$`)
)

var letterPattern = regexp.MustCompile(`%\w`)

// fieldPattern matches the names that match any of the regular expressions in a list. Case matters only for format letters.
func fieldPattern(list string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)^(` + letterPattern.ReplaceAllString(strings.Join(strings.Fields(list), "|"), "(?-i:$0)") + `)$`)
}

// equivalent reports whether two values are equal, apart from what cannot be equal. Times may be apart by as much as the
// seed has taken so far.
func equivalent(field, a, b string, elapsed time.Duration) bool {
	tolerance := int64(elapsed.Seconds()) + 2
	switch {
	case a == b:
		return true
	case measuredFields.MatchString(field) && quantityPattern.MatchString(a) && quantityPattern.MatchString(b):
		return true
	case elapsedFields.MatchString(field):
		const mostCPUs = 24 // some fields are multiplied by the job's CPUs
		x, isDuration := seconds(a)
		y, bothAre := seconds(b)
		sameForm := x != y && (strings.Contains(a, ":") == strings.Contains(b, ":") || min(x, y) < 0)
		return isDuration && bothAre && sameForm && max(x-y, y-x) <= tolerance*mostCPUs
	}
	blank := func(moment string) string { return strings.Repeat("?", len(moment)) }
	return momentPattern.ReplaceAllStringFunc(a, blank) == momentPattern.ReplaceAllStringFunc(b, blank) &&
		slices.EqualFunc(momentPattern.FindAllString(a, -1), momentPattern.FindAllString(b, -1), func(x, y string) bool {
			apart := unixTime(x) - unixTime(y)
			return max(apart, -apart) <= tolerance
		})
}

func seconds(text string) (total int64, ok bool) {
	if strings.TrimSpace(text) == "INVALID" { // the time left of a job that has exceeded its limit
		return -1, true
	}
	match := durationPattern.FindStringSubmatch(strings.TrimSpace(text))
	if match == nil {
		return 0, false
	}
	for i, unit := range []int64{24 * 3600, 3600, 60, 1} {
		if n, err := strconv.ParseInt(match[i+1], 10, 64); err == nil {
			total += n * unit
		}
	}
	return total, true
}

func unixTime(text string) int64 {
	for _, layout := range []string{"2006-01-02T15:04:05", "Mon Jan 02 15:04:05 2006"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.Unix()
		}
	}
	total, _ := seconds(text)
	return total
}
