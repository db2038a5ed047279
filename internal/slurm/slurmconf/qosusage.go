package slurmconf

import (
	"regexp"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// sshare omits what a QOS has used. Only Slurm's controller shows it, as GrpTRESMins=cpu=LIMIT(USED),...
const (
	qosUsageCommand = "scontrol show assoc_mgr flags=qos"
	qosUsageTitle   = "Current Association Manager state"
)

var limitAndUsage = regexp.MustCompile(`=\w+\((\w*)\)`)

// readQOSUsage appends an entry for each QOS in the output of qosUsageCommand. The entry has the column of sshare.
func (im *importer) readQOSUsage(all []line) error {
	var qos setting
	before := len(im.qosUsage)
	for _, l := range all {
		for word := range strings.FieldsSeq(l.text) {
			switch key, value, _ := strings.Cut(word, "="); {
			case key == "QOS":
				name, _, _ := strings.Cut(value, "(")
				qos = setting{l.Place, key, name}
			case key == "GrpTRESMins" && qos.key != "":
				im.qosUsage = append(im.qosUsage, entry{qos, {l.Place, "GrpTRESRaw", limitAndUsage.ReplaceAllString(value, "=$1")}})
				qos = setting{}
			}
		}
	}
	if len(im.qosUsage) == before {
		return errs.E(errs.Invalid, all[0].File, "the file has no QOS").WithHint("create it with `%s`", qosUsageCommand)
	}
	return nil
}

func (im *importer) importQOSUsage() {
	for _, e := range im.qosUsage {
		u := &v1.PastUsage{Name: job.QOSBudgetPrefix + strings.ToLower(e[0].value)}
		im.addUsage(u, e, false)
		im.Usage = append(im.Usage, u)
		im.reportImported(e[0], "past usage of budget %s, if it exists", u.Name)
	}
}
