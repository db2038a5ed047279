package tables_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// derived returns a pipeline that writes its own name and the given tables to the table of that name, whenever they change.
func derived(name string, from ...string) pipeline {
	return pipeline{Name: name, Text: name + "\n", Reads: from, On: from, Writes: []string{name}}
}

func (s *site) schedule(p pipeline) error {
	req := s.Request(p.Plan())
	return inprocess.ErrOf(s.schedules().Put(s.Context(), &v1.PutScheduleRequest{Herd: herd, BundleDigest: req.BundleDigest, Inputs: req.Inputs}))
}

func (s *site) mustSchedule(all ...pipeline) {
	s.T.Helper()
	for _, p := range all {
		if err := s.schedule(p); err != nil {
			s.T.Fatal(err)
		}
	}
}

// awaitReasons waits until no schedule is running, and the schedules wait for the given reasons, by name.
func (s *site) awaitReasons(want map[string]string) {
	s.T.Helper()
	s.Eventually("schedules", func() error {
		resp, err := s.schedules().List(s.Context(), &v1.ListSchedulesRequest{Herd: herd})
		for _, x := range resp.GetSchedules() {
			if x.Reason != want[x.Name] || !slices.Contains([]string{"", "succeeded", "failed"}, x.LastState) {
				return fmt.Errorf("schedule %s: last run %s, reason %q", x.Name, x.LastState, x.Reason)
			}
		}
		return err
	})
}

func TestTriggers(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.mustSchedule(derived("b", "a"), derived("c", "a", "b"))
	s.awaitReasons(map[string]string{"b": "waiting for table a to be written", "c": "waiting for table b to be written"})
	expectError(t, s.schedule(derived("a", "c")), "start each other forever: a, then c, then a")

	s.replace("a", "1\n")
	s.awaitReasons(nil)
	s.expect("c", 0, "c\n1\nb\n1\n")

	s.setFailing("b\n", true)
	s.replace("a", "2\n")
	s.awaitReasons(map[string]string{"c": "waiting for table b, because schedule b has not succeeded"})
	s.setFailing("b\n", false)
	s.run(derived("b", "a"))
	s.awaitReasons(nil)
	s.expect("c", 0, "c\n2\nb\n2\n")

	if _, err := s.schedules().Pause(s.Context(), &v1.PauseScheduleRequest{Herd: herd, Name: "b"}); err != nil {
		t.Fatal(err)
	}
	s.append("a", "3\n")
	s.append("a", "4\n")
	s.awaitReasons(map[string]string{"c": "waiting for table b, because schedule b is paused"})
	if _, err := s.schedules().Resume(s.Context(), &v1.ResumeScheduleRequest{Herd: herd, Name: "b"}); err != nil {
		t.Fatal(err)
	}
	s.awaitReasons(nil)
	s.mustSchedule(derived("c", "a", "b"))
	s.awaitReasons(nil)
	s.expect("c", 0, "c\n2\n3\n4\nb\n2\n3\n4\n")
	if b, c := len(s.history("b")), len(s.history("c")); b != 3 || c != 3 {
		t.Errorf("b has %d versions and c has %d, want three each", b, c)
	}
}

func TestBusyWriterDoesNotStarveItsReader(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.mustSchedule(derived("b", "a"), derived("c", "b"))
	s.replace("a", "1\n")
	s.awaitReasons(nil)
	release := s.hold("b\n")
	s.replace("a", "2\n")
	s.replace("b", "by hand\n")
	s.Eventually("a run of c", func() error {
		if n := len(s.history("c")); n != 2 {
			return fmt.Errorf("c has %d versions", n)
		}
		return nil
	})
	release()
	s.awaitReasons(nil)
	s.expect("c", 0, "c\nb\n2\n")
}

// The leader submits a run but loses the response, and the table changes again before the retry.
func TestUnrecordedRunIsAdopted(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.mustSchedule(derived("b", "a"))
	releaseFirst, releaseSecond, releaseReader := s.hold("1\n"), s.hold("2\n"), s.hold("b\n")
	s.Submit(pipeline{Text: "1\n", Writes: []string{"a"}}.Plan())
	second := s.Submit(pipeline{Text: "2\n", Writes: []string{"a"}}.Plan())
	defer fault.Arm("runs.submit.committed", 1, func(string) error {
		releaseSecond()
		return fault.ErrInjected
	})()
	releaseFirst()
	s.WaitSucceeded(second.Id)
	s.Eventually("the schedule waits for its first run", func() error {
		got, err := s.schedules().Get(s.Context(), &v1.GetScheduleRequest{Herd: herd, Name: "b"})
		if err == nil && !strings.HasPrefix(got.Reason, "waiting for run") {
			err = fmt.Errorf("the reason is %q", got.Reason)
		}
		return err
	})
	releaseReader()
	s.awaitReasons(nil)
	s.expect("b", 1, "b\n1\n")
	s.expect("b", 0, "b\n2\n")
	if n := len(s.history("b")); n != 2 {
		t.Errorf("b has %d versions, want one for each change", n)
	}
}

// graph is the model of TestRandomGraphs.
type graph struct {
	loaded  map[string]string // the content of the tables that have no schedule
	derived []pipeline        // each reads only earlier tables
}

func randomGraph(random *rand.Rand) *graph {
	g := &graph{loaded: map[string]string{"a0": "", "a1": ""}}
	names := []string{"a0", "a1"}
	for i := range 2 + random.IntN(4) {
		from := []string{names[random.IntN(len(names))], names[random.IntN(len(names))]}
		slices.Sort(from)
		g.derived = append(g.derived, derived(fmt.Sprint("d", i), slices.Compact(from)...))
		names = append(names, g.derived[i].Name)
	}
	return g
}

// rebuild returns what each table must contain.
func (g *graph) rebuild() map[string]string {
	content := map[string]string{"a0": g.loaded["a0"], "a1": g.loaded["a1"]}
	for _, p := range g.derived {
		content[p.Name] = p.Text
		for _, name := range p.Reads {
			content[p.Name] += content[name]
		}
	}
	return content
}

// Bursts of writes and changes of the leader must leave every table as a rebuild would. A single write must run exactly the
// pipelines that depend on it, once.
func TestRandomGraphs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SEEDS", 1); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			s, g := newSite(inprocess.ThreeNodes(t)), randomGraph(random)
			for _, i := range random.Perm(len(g.derived)) {
				s.mustSchedule(g.derived[i])
			}
			writes := 0
			write := func(table string) {
				writes++
				p := pipeline{Text: fmt.Sprintf("row %d\n", writes), Writes: []string{table}, Appends: random.IntN(2) == 0}
				if s.run(p); !p.Appends {
					g.loaded[table] = ""
				}
				g.loaded[table] += p.Text
			}
			write("a0")
			write("a1")
			for range 3 {
				for range random.IntN(4) {
					write(fmt.Sprint("a", random.IntN(2)))
				}
				s.awaitReasons(nil)
				before := map[string]int{}
				for _, p := range g.derived {
					before[p.Name] = len(s.history(p.Name))
				}
				write(fmt.Sprint("a", random.IntN(2)))
				if random.IntN(2) == 0 {
					leader := s.Leader()
					leader.Stop(t)
					s.StartNode(leader)
				}
				s.awaitReasons(nil)
				want := g.rebuild()
				for _, p := range g.derived {
					s.expect(p.Name, 0, want[p.Name])
					runs, isAffected := len(s.history(p.Name))-before[p.Name], strings.Contains(want[p.Name], fmt.Sprintf("row %d\n", writes))
					if isAffected && runs != 1 || !isAffected && runs != 0 {
						t.Errorf("%s ran %d times after write %d; it depends on that write: %t", p.Name, runs, writes, isAffected)
					}
				}
			}
		})
	}
}
