package slurm

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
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
		text, err := parseText(text)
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
			u.TimeLimitSeconds, err = parsed(text, parseLimit)
		case "nice":
			u.Nice, err = parsed(text, parseNice)
		case "arraytaskthrottle":
			u.Throttle, err = parsed(text, parseNice)
		case "nodename", "partitionname", "reservationname":
			return unsupported("scontrol update of " + key).WithHint("operators use `runink node drain`, `runink partition put` and `runink reservation put`")
		default:
			return unsupported("scontrol update of " + printable(key)).WithHint("use JobId with Name, Comment, ArrayTaskThrottle, TimeLimit, Partition, QOS or Nice")
		}
		if err != nil {
			return invalid("%.80s: %w", arg, err)
		}
	}
	if len(refs) == 0 {
		return invalid("update needs a job").WithHint("for example: scontrol update JobId=12 TimeLimit=30")
	}
	return p.change(ctx, &v1.ChangeJobRequest{Action: "update", Update: u}, refs, func(error) bool { return false })
}

func parsed[T any](text string, parse func(string) (T, error)) (*T, error) {
	v, err := parse(text)
	return &v, err
}

// parseNice reads a number that is not negative. Only Slurm's operators may give a negative nice value.
func parseNice(text string) (int32, error) {
	n, err := strconv.ParseUint(cmp.Or(text, "100"), 10, 31)
	if err != nil {
		return 0, errors.New("expected a whole number that is not negative")
	}
	return int32(n), nil
}
