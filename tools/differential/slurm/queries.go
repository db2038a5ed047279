package slurm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// sample returns some of the words in random order, but not those in skip. It often returns all of them.
func (s *scenario) sample(words []string, skip ...string) []string {
	words = slices.DeleteFunc(slices.Compact(slices.Clone(words)), func(word string) bool { return slices.Contains(skip, word) })
	s.Shuffle(len(words), func(a, b int) { words[a], words[b] = words[b], words[a] })
	return words[:min(len(words), pick(s, 3, 12, len(words)))]
}

// width returns a random column width. It is wide enough for IDs and times, which cannot be normalized once they are cut.
func (s *scenario) width(field string) string {
	if s.chance(80) {
		return ""
	}
	name := field
	if field[0] != '%' {
		name = strings.ToLower(field)
	}
	if slices.Contains([]string{"%j", "%u", "%P", "%T", "%a", "name", "username", "partition", "state", "account", "jobname", "user"}, name) {
		return pick(s, "3", ".4", "12", ".12")
	}
	return pick(s, "120", ".120")
}

// namedFormat returns the value of --Format for some fields, after the ones that identify a row.
func (s *scenario) namedFormat(fields []string, keys ...string) (string, parser) {
	var items []string
	for _, name := range keys {
		items = append(items, name+":;")
	}
	for _, name := range fields {
		items = append(items, pick(s, name, strings.ToLower(name))+":"+s.width(name)+";")
	}
	return strings.Join(items, ","), parseCells(slices.Concat(keys, fields, []string{"end"}), ";")
}

func (s *scenario) letterFormat(letters []string, keys ...string) (string, parser) {
	var format strings.Builder
	for _, letter := range keys {
		format.WriteString(letter + ";")
	}
	for _, letter := range letters {
		format.WriteString("%" + s.width(letter) + letter[1:] + ";")
	}
	return format.String(), parseCells(slices.Concat(keys, letters, []string{"end"}), ";")
}

func (s *scenario) ask(name, form string, options map[string]string, parse parser) {
	line := strings.TrimSpace(name + " " + strings.Join(s.spell(name, options), " "))
	s.query(command{class: name + form, user: pick(s, Ada, Ada, Ada, Ada, Bob, Root), line: line, parse: parse})
}

func (s *scenario) jsonVersion() string {
	return pick(s, "-", "-", "-", "v0.0.42", "v0.0.41", "v0.0.40")
}

// queryJob shows one job with any command.
func (s *scenario) queryJob(j *job) {
	switch s.IntN(3) {
	case 0:
		s.squeueWith(map[string]string{"jobs": j.token, "states": "all"})
	case 1:
		s.sacctWith(map[string]string{"jobs": j.token})
	default:
		s.showJobWith(j.token)
	}
}

func (s *scenario) squeue() {
	options := map[string]string{}
	s.choose(options, "squeue", s.IntN(3), squeueOptions())
	if s.chance(40) {
		options["states"] = "all"
	}
	s.squeueWith(options)
}

func (s *scenario) squeueWith(options map[string]string) {
	form, parse := "", parseTable(0, 0)
	switch s.IntN(12) {
	case 0:
		if s.chance(30) {
			options["clusters"], parse = s.expand("{cluster}"), parseTable(1, 1)
		}
	case 1:
		options["long"], parse = "-", parseTable(1, 1)
	case 2:
		options["start"] = "-"
	case 3:
		options = map[string]string{"only-job-state": "-", "jobs": s.expand("{job}")}
		form = " --only-job-state"
	case 4, 5:
		form, options["json"], parse = " --json", s.jsonVersion(), parseJSON("jobs")
	case 6, 7:
		options["format"], parse = s.letterFormat(s.sample(s.manual.lists[queueLetters], "%i"), "%i")
	default:
		options["Format"], parse = s.namedFormat(s.sample(s.manual.lists[queueFields], "JobArrayId"), "JobArrayId")
	}
	if options["format"]+options["Format"] != "" && s.chance(50) {
		options["noheader"] = "-"
	}
	s.ask("squeue", form, options, parse)
}

func (s *scenario) showSteps() {
	options, parse := map[string]string{"steps": "-"}, parseTable(0, 0)
	switch s.IntN(4) {
	case 0:
		options["format"], parse = s.letterFormat(s.sample(s.manual.lists[stepLetters], "%i"), "%i")
	case 1:
		options["Format"], parse = s.namedFormat(s.sample(s.manual.lists[stepFields], "StepId"), "StepId")
	case 2:
		if key, j := s.inState("RUNNING"); j != nil {
			s.query(command{class: "scontrol show step", line: "scontrol show step " + key, parse: parseRecords("\n\n")})
		}
		return
	}
	s.ask("squeue", " --steps", options, parse)
}

func (s *scenario) sacct() {
	options := map[string]string{}
	s.choose(options, "sacct", s.IntN(3), sacctOptions())
	if options["jobs"] == "" {
		// No event may fall on the period's first second, because the clusters do not start a job at the same moment.
		options["starttime"] = s.began.Add(-time.Second).Format("2006-01-02T15:04:05")
	}
	if options["state"] != "" {
		options["endtime"] = "now+1hour"
	}
	s.sacctWith(options)
}

func (s *scenario) sacctWith(options map[string]string) {
	form, parse := "", parseTable(0, 1)
	fields := append([]string{"JobID"}, s.sample(s.manual.lists[sacctFields], "JobID")...)
	switch s.IntN(10) {
	case 0:
		if layout := pick(s, "", "brief", "long"); layout != "" {
			options[layout] = "-"
		}
	case 1, 2:
		form, options["json"], parse = " --json", s.jsonVersion(), parseJSON("jobs")
	case 3:
		options["format"], parse = s.sacctLayout(slices.DeleteFunc(fields[:min(len(fields), 13)], func(name string) bool {
			return strings.HasPrefix(name, "Planned") // Slurm's value can overflow its column.
		}))
	default:
		separator := pick(s, "|", "|", "|", ";;")
		if slices.ContainsFunc(s.jobs, func(j *job) bool { return strings.Contains(strings.Join(j.history, ""), "|") }) { // in Constraints or SubmitLine
			separator = ";;"
		}
		if separator != "|" {
			options["delimiter"] = separator
		}
		options[pick(s, "parsable", "parsable2")] = "-"
		options["format"], parse = strings.Join(fields, ","), parseCells(append(fields, "end"), separator)
		if s.chance(50) {
			options["noheader"] = "-"
		}
	}
	s.ask("sacct", form, options, parse)
}

// sacctLayout returns a format with fixed columns. Fields that contain IDs or paths get enough room.
func (s *scenario) sacctLayout(fields []string) (string, parser) {
	items := slices.Clone(fields)
	for i, name := range fields {
		if slices.Contains([]string{"JobID", "JobIDRaw", "StdIn", "StdOut", "StdErr", "WorkDir"}, name) {
			items[i] += pick(s, "%120", "%-120")
		} else if width := s.width(name); width != "" {
			items[i] += "%" + strings.Replace(width, ".", "-", 1)
		}
	}
	return strings.Join(items, ","), parseColumns(fields)
}

// nodeSpecificFields would split the rows of sinfo differently on the two clusters.
var nodeSpecificFields = []string{"%O", "%e", "%o", "%H", "%u", "%U", "%v", "Version", "CPUsLoad", "FreeMem", "GresUsed", "NodeAddr", "Port", "TimeStamp", "User", "UserLong"}

func (s *scenario) sinfo() {
	options := map[string]string{}
	s.choose(options, "sinfo", s.IntN(3), sinfoOptions())
	form, parse := "", parseTable(0, 0)
	switch s.IntN(9) {
	case 0, 1, 2:
		for _, layout := range strings.Fields(pick(s, "", "long", "Node", "Node long", "summarize", "list-reasons", "list-reasons long", "reservation")) {
			options[layout] = "-"
		}
		if options["long"] != "" {
			parse = parseTable(1, 1)
		}
		if options["list-reasons"] != "" {
			parse = parseLeftAligned(options["long"] != "")
		}
	case 3:
		form, options["json"], parse = " --json", s.jsonVersion(), parseJSON("sinfo")
	case 4:
		options["Node"] = "-"
		options["format"], parse = s.letterFormat(s.sample(s.manual.lists[nodeLetters], "%N", "%R"), "%N", "%R")
		parse = keyedBy(parse, "%N", "%R")
	case 5, 6:
		options["Node"] = "-"
		options["Format"], parse = s.namedFormat(s.sample(s.manual.lists[nodeFields], "NodeList", "PartitionName"), "NodeList", "PartitionName")
		parse = keyedBy(parse, "NodeList", "PartitionName")
	case 7:
		letters := s.sample(s.manual.lists[nodeLetters], nodeSpecificFields...)[:3]
		options["format"], parse = s.letterFormat(letters)
		parse = keyedBy(parse, letters...)
	default:
		names := s.sample(s.manual.lists[nodeFields], nodeSpecificFields...)[:3]
		options["Format"], parse = s.namedFormat(names)
		parse = keyedBy(parse, names...)
	}
	if options["Node"] == "" && strings.Contains(options["sort"], "N") { // Slurm's order of rows without nodes is arbitrary.
		delete(options, "sort")
	}
	if options["nodes"] != "" { // Slurm answers for a single node from a cache, which only a full listing refreshes.
		s.both(Ada, "sinfo")
	}
	s.ask("sinfo", form, options, parse)
}

func (s *scenario) showJob() {
	s.showJobWith(s.expand(pick(s, "{job}", "{job}", "{job}", "{job}", "{part}", "{part}", "{unknown}")))
}

func (s *scenario) showJobWith(id string) { s.show("job", id, "jobs") }

func (s *scenario) showSite() {
	switch s.IntN(7) {
	case 0, 1:
		s.show("node", pick(s, "", "n2", "n[3-4]", "n4", "n9"), "nodes")
	case 2, 3:
		s.show("partition", pick(s, "", "main", "gpu", "none"), "partitions")
	case 4:
		s.query(command{class: "scontrol show licenses", line: "scontrol show " + pick(s, "licenses", "lic", "licenses matlab", "reservations"), parse: parseRecords("\n\n")})
	default:
		list := pick(s, "n[2-4]", "a[08-11],b", "n3,n2,n1", "r[1-2]n[1-2]", "n1,n1", "n[3-1]", "x9,x10,x11")
		s.query(command{class: "scontrol show hostnames", line: fmt.Sprintf("scontrol show %s '%s'", pick(s, "hostnames", "hostlist", "hostlistsorted"), list), parse: parseLines})
	}
}

func (s *scenario) show(entity, name, list string) {
	options := map[string]string{}
	s.choose(options, "scontrol", s.IntN(2), optionValues("scontrol"))
	class, parse := "scontrol show "+entity, parseRecords("\n\n")
	switch s.IntN(6) {
	case 0:
		options["oneliner"], parse = "-", parseRecords("\n")
	case 1:
		options["details"] = "-"
	case 2:
		class, options["json"], parse = class+" --json", s.jsonVersion(), parseJSON(list)
	}
	line := strings.Join(slices.Concat([]string{"scontrol"}, s.spell("scontrol", options), []string{"show", entity, quote(name)}), " ")
	s.query(command{class: class, line: line, parse: parse})
}

func (s *scenario) showEnvironment() {
	if key, j := s.inState("RUNNING"); j != nil {
		s.query(command{class: "script", line: inside(key, "/usr/bin/env"), parse: parseEnvironment, job: j})
	}
}
