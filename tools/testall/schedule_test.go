package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The tasks' costs are 10, 30, 5 and 1 minutes, and their preparations cost 8½ minutes.
func TestBudget(t *testing.T) {
	const minute = time.Minute
	for name, tt := range map[string]struct {
		spent    time.Duration
		slowness float64
		slowTask string // runs until it is cancelled
		broken   bool   // make fails
		want     string // what was started
		omitted  string
	}{
		"everything fits":             {slowness: 1, want: "setup image metal A C D B"},
		"a slow machine":              {slowness: 2, want: "setup image metal A D C", omitted: "B: no time"},
		"only small tasks fit":        {spent: 55 * minute, slowness: 1, want: "setup image metal C D", omitted: "A: no time, B: no time"},
		"nothing is made for nothing": {spent: 62 * minute, slowness: 1, omitted: "A: no time, B: no time, C: no time, D: no time"},
		"a task overruns":             {slowness: 1, slowTask: "C", want: "setup image metal A C", omitted: "B: no time, C: STOPPED before its end, D: STOPPED before its end"},
		"make fails": {
			slowness: 1, broken: true, want: "setup",
			omitted: "A: make setup did not finish, B: make setup did not finish, C: make setup did not finish, D: make setup did not finish",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &catalog{costs: costs{"p A": 10 * minute, "p B": 30 * minute, "p C": 5 * minute, "p D": minute}}
				s := newSchedule(c, mustParse(t, "-budget 70m"), tt.slowness)
				time.Sleep(tt.spent)
				var started []string
				work := func(name string, cost time.Duration) {
					started = append(started, name)
					time.Sleep(time.Duration(float64(cost) * tt.slowness))
				}
				s.prepare = func(_ context.Context, target string) error {
					work(target, preparations[target])
					if tt.broken {
						return errors.New("no network")
					}
					return nil
				}
				s.runBatch = func(ctx context.Context, tl *tally, _ string, batch []task) error {
					for _, k := range batch {
						work(k.tests[0], c.costs.of(k))
						if k.tests[0] == tt.slowTask {
							<-ctx.Done()
							return ctx.Err()
						}
						tl.seconds[k.name()] = c.costs.of(k).Seconds()
					}
					return nil
				}
				tl := newTally(io.Discard, false)
				s.run(t.Context(), tl, []task{longTask("A"), longTask("B"), longTask("C"), longTask("D")})

				var omitted []string
				for _, o := range tl.omitted {
					why, _, _ := strings.Cut(o.why, ";")
					omitted = append(omitted, o.tests[0]+": "+why)
				}
				slices.Sort(omitted)
				if got := strings.Join(started, " "); got != tt.want {
					t.Errorf("started %q, want %q", got, tt.want)
				}
				if got := strings.Join(omitted, ", "); got != tt.omitted {
					t.Errorf("omitted %q, want %q", got, tt.omitted)
				}
				if len(s.finished)+len(omitted) != 4 || (tl.failed > 0) != tt.broken {
					t.Errorf("finished %v, with %d failures", s.finished, tl.failed)
				}
				if end := time.Since(s.began); end > 70*minute && tt.slowTask == "" || end+s.retryLimit() > 85*minute {
					t.Errorf("ended after %s, with %s for retries", end, s.retryLimit())
				}
			})
		})
	}
}
