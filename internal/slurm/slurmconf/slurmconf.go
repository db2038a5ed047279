// Package slurmconf translates the configuration of a Slurm cluster into partitions, node labels, accounts, users
// and QOS.
//
// Every setting in the files appears in the report, with its Effect. A value that cannot be parsed is
// an error that includes its file and line. The package changes nothing itself: the caller applies the Plan.
package slurmconf

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"buf.build/go/protovalidate"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// Files lists the files to read. Conf or Dumps may be empty.
type Files struct {
	Conf          string
	Dumps         []string
	Passwd, Group string // provide users and groups if NameService is nil
	NameService   NameService
	// Prune removes the users, memberships, job limits and budgets that a dump with users no longer has.
	Prune bool
}

// Cluster describes the state of the cluster before the import.
type Cluster struct {
	Site  *v1.Site
	Herds []string
	Nodes []*v1.Node
}

// Plan lists the changes that an import makes. The herds must be added before the site is updated, and the usage
// after that.
type Plan struct {
	Herds []string // herds that do not exist yet
	Site  *v1.Site
	// Deletions follow the update of the site.
	Deletions []*v1.DeleteFromSiteRequest
	// NodeLabels holds the labels of each node in the files, whether or not it has joined.
	NodeLabels map[string]map[string]string
	Labels     []*v1.LabelNodeRequest // what gives the cluster's nodes their NodeLabels

	Usage      []*v1.PastUsage
	UsageFiles []string  // the modification time of the first is when Usage was measured
	Report     []Finding // sorted by file and line
}

// Effect says what an import does with a setting.
type Effect string

// The effects, in the order in which an operator should read about them.
const (
	Differs    Effect = "differs" // users or jobs will see other behaviour than with Slurm
	Imported   Effect = "imported"
	Irrelevant Effect = "irrelevant" // it concerns Slurm's own daemons, or Runink always behaves like this
)

// Finding reports how one setting was handled.
type Finding struct {
	Place
	Taken   bool   `json:"taken"` // the effect is Imported
	Effect  Effect `json:"effect"`
	Setting string `json:"setting"`
	Result  string `json:"result"` // what the setting was translated to, or what will differ
}

type importer struct {
	readFile func(string) ([]byte, error)
	cluster  Cluster
	prunes   bool
	Plan
	err error // the error for the first invalid value

	conf, gres, dump, usage []entry
	qosUsage                []entry
	includes                int
	names                   NameService
	parents                 map[string]string   // the parent of each imported account, by lower-case Slurm name
	herds                   map[string]string   // by lower-case Slurm name; see herdOf
	qosRules                map[string]qosRule  // by lower-case Slurm name
	jobLimits               map[string]entry    // the limits that an account's users inherit, by lower-case Slurm name
	users                   map[string]*v1.User // as the name service has them, by the name in the dumps
	shareDivisors           map[bool]int64      // by whether the shares are a user's
}

// Translate reads the files and plans the import.
//
// Errors: Invalid, with file and line.
func Translate(f Files, c Cluster) (*Plan, error) { return translate(os.ReadFile, f, c) }

func translate(readFile func(string) ([]byte, error), f Files, c Cluster) (*Plan, error) {
	im := &importer{readFile: readFile, cluster: c, prunes: f.Prune, Plan: Plan{Site: &v1.Site{}}, names: f.NameService}
	im.parents, im.herds, im.qosRules = map[string]string{}, map[string]string{}, map[string]qosRule{}
	im.jobLimits = map[string]entry{}
	if im.names == nil {
		im.names = &unixFiles{importer: im, passwd: f.Passwd, group: f.Group}
	}
	if f.Conf != "" {
		im.fail(im.readConf(filepath.Dir(f.Conf), f.Conf))
		if len(im.conf) == 0 {
			im.fail(errs.E(errs.Invalid, f.Conf, "the file has no settings").WithHint("pass the slurm.conf of the Slurm head node"))
		}
		im.fail(im.readGres(filepath.Dir(f.Conf)))
		im.reportPlugstack(filepath.Dir(f.Conf))
	}
	if im.hasTreeTopology() {
		im.fail(im.readTopology(filepath.Dir(f.Conf)))
	}
	for _, file := range f.Dumps {
		im.fail(im.readDump(file))
	}
	if f.Prune && !im.hasUsers() {
		im.fail(errs.E(errs.Invalid, "", "there is nothing to prune by, because no dump has users").WithHint("pass the file from `sacctmgr dump`"))
	}
	if im.err != nil {
		return nil, im.err
	}
	im.lookUpUsers()
	im.scaleShares()
	im.importQOS()
	im.importAccounts()
	im.importUsers()
	im.importGlobals(f.Conf)
	im.importPartitions()
	im.importUsage()
	im.importQOSUsage()
	slices.SortStableFunc(im.Report, func(a, b Finding) int { return cmp.Or(cmp.Compare(a.File, b.File), a.Line-b.Line) })
	seen := map[Finding]bool{} // remove duplicates: the settings of a DEFAULT line are reported once for each line that inherits them
	im.Report = slices.DeleteFunc(im.Report, func(f Finding) (duplicate bool) {
		duplicate, seen[f] = seen[f], true
		return duplicate
	})
	return &im.Plan, im.err
}

func (im *importer) fail(err error) { im.err = cmp.Or(im.err, err) }

func (im *importer) reportImported(s setting, format string, args ...any) {
	im.Report = append(im.Report, Finding{s.Place, true, Imported, s.String(), fmt.Sprintf(format, args...)})
}

func (im *importer) reportSkipped(s setting, format string, args ...any) {
	im.Report = append(im.Report, Finding{s.Place, false, Differs, s.String(), fmt.Sprintf(format, args...)})
}

func (im *importer) reportIrrelevant(s setting, reason string) {
	im.Report = append(im.Report, Finding{s.Place, false, Irrelevant, s.String(), reason})
}

const (
	noSuchSetting = "Runink has no such setting"
	sameAsRunink  = "Runink behaves like this"
)

// Validate checks a record against the API's rules. Its error has one line.
func Validate(record proto.Message) error {
	if err := protovalidate.Validate(record); err != nil {
		return errors.New(strings.Join(strings.Fields(err.Error()), " "))
	}
	return nil
}

// check validates m, so that the server does not reject anything halfway through an import.
func (im *importer) check(s setting, m proto.Message) {
	if err := Validate(m); err != nil {
		im.fail(s.errorf("%s: %w", s, err).WithHint("change it in Slurm, or in a copy of the file"))
	}
}

// isZero reports whether a count or a duration is 0.
func isZero(s setting) bool { return s.value != "" && strings.Trim(s.value, "0:-") == "" }

// reportZeroLimit reports a limit with which Slurm lets no job run.
func (im *importer) reportZeroLimit(s setting, owner string) {
	im.reportSkipped(s, "in Runink 0 means unlimited, so %s gets no such limit", owner)
}

func (im *importer) read(s setting, parse func(string) (int64, error)) int64 {
	n, err := parse(s.value)
	if err != nil {
		im.fail(s.errorf("%.80s: %w", s.String(), err))
	}
	return n
}

// count parses a count. It returns 0 for unlimited.
func (im *importer) count(s setting) int64 {
	return im.read(s, func(text string) (int64, error) {
		if strings.EqualFold(text, "unlimited") || strings.EqualFold(text, "infinite") || text == "-1" {
			return 0, nil
		}
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return 0, errors.New("expected a whole number")
		}
		return int64(n), nil
	})
}

// memory parses a size in MiB. It returns 0 for unlimited.
func (im *importer) memory(s setting) int64 {
	if strings.EqualFold(s.value, "unlimited") || strings.EqualFold(s.value, "infinite") {
		return 0
	}
	return im.read(s, cmdline.ParseMemory)
}

func (im *importer) limit(s setting) int64 { return im.read(s, cmdline.ParseLimit) }

// seconds parses a number of seconds, or HH:MM:SS.
func (im *importer) seconds(s setting) (sum int64) {
	for part := range strings.SplitSeq(s.value, ":") {
		sum = min(sum, 1<<40)*60 + im.count(setting{s.Place, s.key, part})
	}
	return sum
}

// choice returns the value in lower case. It records an error if the value is not one of choices.
func (im *importer) choice(s setting, choices ...string) string {
	word := strings.ToLower(s.value)
	if !slices.Contains(choices, word) {
		im.fail(s.errorf("%.80s: expected one of %s", s.String(), strings.Join(choices, ", ")))
	}
	return word
}

func (im *importer) boolean(s setting) bool {
	words := []string{"yes", "true", "1", "no", "false", "0"}
	return slices.Contains(words[:3], im.choice(s, words...))
}

// preemption parses a PreemptMode. It returns how jobs of a higher tier may preempt the jobs of the partition or
// QOS: "requeue", "cancel", or "" if they may not.
func (im *importer) preemption(s setting, owner string) string {
	for _, word := range split(s.value) {
		mode := im.choice(setting{s.Place, s.key, word}, "off", "cancel", "requeue", "suspend", "gang", "within", "priority")
		if mode == "requeue" || mode == "cancel" {
			im.reportImported(s, "%s: a higher tier may %s its jobs", owner, mode)
			return mode
		}
	}
	if strings.EqualFold(s.value, "off") {
		im.reportImported(s, "%s: its jobs are not preempted", owner)
	} else {
		im.reportSkipped(s, "%s: Runink can only requeue or cancel jobs, so these jobs will not be preempted", owner)
	}
	return ""
}

// findOrAdd returns the planned record that has the same name as newRecord. If the plan has no such record, one is
// added: a copy of the cluster's existing record if there is one, and otherwise newRecord itself.
func findOrAdd[T interface {
	proto.Message
	GetName() string
}](planned *[]T, existing []T, newRecord T) T {
	sameName := func(r T) bool { return r.GetName() == newRecord.GetName() }
	if at := slices.IndexFunc(*planned, sameName); at >= 0 {
		return (*planned)[at]
	}
	if at := slices.IndexFunc(existing, sameName); at >= 0 {
		newRecord = proto.CloneOf(existing[at])
	}
	*planned = append(*planned, newRecord)
	return newRecord
}

func split(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// splitAtCommas is like split, for names that may contain spaces.
func splitAtCommas(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
