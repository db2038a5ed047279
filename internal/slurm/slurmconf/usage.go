package slurmconf

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

// importUsage translates the rows of sshare. A user has one row for each association, so they are added up.
func (im *importer) importUsage() {
	if len(im.usage) == 0 {
		im.reportMissingUsage()
		return
	}
	byName := map[string]*v1.PastUsage{}
	for _, e := range im.usage {
		herd, user := im.herdOf(e[0].value), e.get("User").value
		if !slices.Contains(im.cluster.Herds, herd) && !slices.Contains(im.Herds, herd) {
			if herd != rootAccount {
				im.reportSkipped(e[0], "its usage is lost, because the account is neither in the dump nor in the cluster")
			}
			continue
		}
		name := job.BudgetName(herd, cmp.Or(im.users[user].GetName(), user))
		if byName[name] == nil {
			byName[name] = &v1.PastUsage{Name: name}
			im.Usage = append(im.Usage, byName[name])
		}
		im.addUsage(byName[name], e, user != "")
	}
	header := setting{Place: Place{im.usage[0][0].File, 1}, value: "past usage"}
	im.reportImported(header, "fair share and budgets of %d accounts and users", len(im.Usage))
	if len(im.Site.Budgets) > 0 && !slices.ContainsFunc(im.usage, func(e entry) bool { return e.get("GrpTRESRaw").key != "" }) {
		im.reportSkipped(header, "budgets start unused, because the column GrpTRESRaw is missing; create the file with `%s`", usageCommand)
	}
}

const usageCommand = "sshare --all --parsable2 --format=Account,User,RawUsage,GrpTRESRaw"

func (im *importer) reportMissingUsage() {
	at := slices.IndexFunc(im.dump, func(e entry) bool { return e[0].is("Account", "Project") })
	if at >= 0 {
		im.reportSkipped(setting{Place: im.dump[at][0].Place, value: "past usage"}, "none is imported; also pass the output of `%s`", usageCommand)
	}
}

func (im *importer) addUsage(u *v1.PastUsage, e entry, isUser bool) {
	if s := e.get("RawUsage"); isUser && s.key != "" {
		u.FairShareSeconds += im.read(s, parseUsage)
	}
	minutes := e.get("GrpTRESRaw")
	for _, item := range split(minutes.value) {
		name, value, _ := strings.Cut(item, "=")
		if seconds := map[string]*int64{"cpu": &u.CpuSeconds, "gres/gpu": &u.GpuSeconds}[name]; seconds != nil {
			*seconds += 60 * im.read(setting{minutes.Place, minutes.key + " " + name, value}, parseUsage)
		}
	}
	im.check(e[0], u)
}

func parseUsage(text string) (int64, error) {
	n, err := strconv.ParseUint(text, 10, 50)
	if err != nil {
		return 0, errors.New("expected a whole number")
	}
	return int64(n), nil
}
