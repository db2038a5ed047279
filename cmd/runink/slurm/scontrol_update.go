package slurm

import (
	"cmp"
	"context"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/slurm/cmdline"
)

// update changes jobs, as in scontrol update JobId=12 TimeLimit=30.
func (p *process) update(ctx context.Context, args []string) error {
	var refs []reference
	u := &v1.JobUpdate{}
	if len(args) > 1 && strings.EqualFold(args[0], "job") {
		args = append([]string{"JobId=" + args[1]}, args[2:]...)
	}
	for _, arg := range args {
		key, text, _ := strings.Cut(arg, "=")
		text, err := cmdline.ParseText(text)
		switch strings.ToLower(key) {
		case "jobid", "job":
			refs, err = parseReferences(text)
			err = cmp.Or(err, noSteps(refs))
		case "name", "jobname":
			u.Name = &text
		case "comment":
			u.Comment = &text
		case "partition":
			u.Partition = &text
		case "qos":
			u.Qos = &text
		case "timelimit":
			u.TimeLimitSeconds, err = parsed(text, cmdline.ParseLimit)
		case "nice":
			u.Nice, err = parsed(text, cmdline.ParseNice)
		case "arraytaskthrottle":
			u.Throttle, err = parsed(text, cmdline.ParseNice)
		case "nodename", "partitionname", "reservationname":
			return cmdline.Unsupported("scontrol update of " + key).WithHint("operators use `runink node drain`, `runink partition put` and `runink reservation put`")
		default:
			return cmdline.Unsupported("scontrol update of " + printable(key)).WithHint("use JobId with Name, Comment, ArrayTaskThrottle, TimeLimit, Partition, QOS or Nice")
		}
		if err != nil {
			return cmdline.Invalid("%.80s: %w", arg, err)
		}
	}
	if len(refs) == 0 {
		return cmdline.Invalid("update needs a job").WithHint("for example: scontrol update JobId=12 TimeLimit=30")
	}
	return p.change(ctx, &v1.ChangeJobRequest{Action: "update", Update: u}, refs, func(error) bool { return false })
}

func parsed[T any](text string, parse func(string) (T, error)) (*T, error) {
	v, err := parse(text)
	return &v, err
}
