package notices

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/slicesx"
)

// maxListedProblems limits the size of a notification when a whole rack fails.
const maxListedProblems = 20

// problemWatch follows the cluster's problems from one check to the next.
type problemWatch struct {
	current  []*v1.HealthProblem
	previous map[string]bool // by problemKey; nil until there have been two checks
	started  bool
}

// problemKey includes the severity, so that a warning is reported again when it becomes critical. The key is short,
// because Barn stores one for each problem.
func problemKey(p *v1.HealthProblem) string {
	sum := sha256.Sum256([]byte(p.Severity + "/" + health.ID(p)))
	return hex.EncodeToString(sum[:6])
}

func (w *problemWatch) observe(problems []*v1.HealthProblem) {
	if w.started {
		w.previous = map[string]bool{}
		for _, p := range w.current {
			w.previous[problemKey(p)] = true
		}
	}
	w.started = true
	w.current = problems
}

// update adds one notification for all new problems to u. A problem begins and ends only when two consecutive checks
// agree, so that restarts and elections cause no notifications.
func (w *problemWatch) update(u *conditionsUpdate, reported []string, now time.Time) {
	keys := slicesx.Without(reported, func(key string) bool { return w.previous != nil && !w.previous[key] })
	var fresh []*v1.HealthProblem
	for _, p := range w.current {
		key := problemKey(p)
		if _, known := slices.BinarySearch(reported, key); known {
			keys = append(keys, key)
		} else if w.previous[key] {
			keys = append(keys, key)
			fresh = append(fresh, p)
		}
	}
	slices.Sort(keys)
	u.Reported.Problems = slices.Compact(keys)
	if len(fresh) > 0 {
		u.Notices = append(u.Notices, problemNotice(u.Herd, fresh, now))
	}
}

// problemNotice has one line for each problem in its reason, and the corresponding line in its next step.
func problemNotice(herd string, problems []*v1.HealthProblem, now time.Time) Notice {
	var reasons, steps []string
	for _, p := range problems[:min(len(problems), maxListedProblems)] {
		reasons = append(reasons, p.Check+": "+strings.ReplaceAll(p.Reason, "\n", "; "))
		steps = append(steps, health.NextStep(p))
	}
	if more := len(problems) - maxListedProblems; more > 0 {
		reasons = append(reasons, fmt.Sprintf("and %d more problems", more))
		steps = append(steps, "runink doctor --for cluster")
	}
	return Notice{
		ID: Cluster + "-" + now.Format(idTimeFormat), Kind: Cluster, Herd: herd, State: problems[0].Severity,
		Reason: strings.Join(reasons, "\n"), NextStep: strings.Join(steps, "\n"), Time: now,
	}
}
