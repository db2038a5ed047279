package restd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// awaitStates waits until a route lists jobs with the given states, in that order.
func (p portal) awaitStates(path, want string) {
	p.T.Helper()
	p.Eventually(path+" lists "+want, func() error {
		var list struct {
			Jobs []struct {
				JobState []string `json:"job_state"`
				State    struct{ Current []string }
			}
		}
		_, body := p.send("GET " + path)
		must(p.T, json.Unmarshal([]byte(body), &list))
		var states []string
		for _, j := range list.Jobs {
			states = append(append(states, j.JobState...), j.State.Current...)
		}
		if strings.Join(states, " ") != want {
			return fmt.Errorf("got %v", states)
		}
		return nil
	})
}

func TestFirstRowStandsForTheArray(t *testing.T) {
	ada, _, _ := newPortals(t)
	ada.expect(submitLine+jobBody(`"array": "0-2%1"`, ""), 200, "")
	for i, want := range []string{"RUNNING PENDING COMPLETED", "RUNNING CANCELLED COMPLETED", "CANCELLED CANCELLED COMPLETED"} {
		if i > 0 {
			ada.expect(fmt.Sprint("DELETE /slurm/v0.0.42/job/1_", i), 200, "")
		}
		ada.awaitStates("/slurm/v0.0.42/job/1", want)
		ada.awaitStates("/slurmdb/v0.0.42/job/1", want)
	}
}

func TestAccountingListsEveryAttempt(t *testing.T) {
	ada, _, _ := newPortals(t)
	ada.expect(submitLine+jobBody("", ""), 200, "")
	ada.awaitStates("/slurm/v0.0.42/job/1", "RUNNING")
	must(t, inprocess.ErrOf(v1.NewJobServiceClient(ada.Operator()).Change(ada.Context(), &v1.ChangeJobRequest{Id: 1, Action: "requeue"})))
	ada.awaitStates("/slurmdb/v0.0.42/jobs?start_time=0", "REQUEUED RUNNING")
	ada.awaitStates("/slurmdb/v0.0.40/jobs?start_time=0&skip_steps=true", "REQUEUED RUNNING")
	ada.awaitStates("/slurmdb/v0.0.42/jobs?show_duplicates=false", "RUNNING")
	ada.awaitStates("/slurmdb/v0.0.42/job/1", "RUNNING")
}

func TestMembersOfAJob(t *testing.T) {
	now := timestamppb.Now()
	j := &v1.Job{
		Id: 1, State: "COMPLETED", Started: now, Ended: now, Node: "a", Cpus: 3, Memory: 20 << 20, Usage: &v1.Usage{UserMicros: 10e6},
		Spec:   &v1.JobSpec{MemoryPerCpu: 10 << 20, TasksPerNode: 2, CpusPerGpu: 1},
		Shares: []*v1.JobShare{{Node: "a", Cpus: 2, Memory: 20 << 20}, {Node: "b", Cpus: 1, Memory: 10 << 20}},
		Steps:  []*v1.JobStep{{Started: now, Ended: now, ExitCode: 4, Cpus: 1, Shares: []uint32{1}, Usage: &v1.Usage{UserMicros: 7e6}}},
	}
	r := &request{version: 42, site: &v1.ListPartitionsResponse{}, client: slurm.NewClient(nil, nil, time.Now())}
	text, err := json.Marshal([]object{r.encoder().QueuedJob(j), r.accountedJob(j)})
	must(t, err)
	for want, count := range map[string]int{
		`"qos":"normal"`: 2,
		`"memory_per_node":{"infinite":false,"number":0,"set":false}`:                          2,
		`"tasks_per_node":{"infinite":false,"number":2`:                                        1,
		`"cpus_per_tres":"gres/gpu:1"`:                                                         1,
		`{"cpus":{"count":1,"used":0},"index":1,"memory":{"allocated":10,"used":0},"name":"b"`: 1,
		`"derived_exit_code":{"return_code":{"infinite":false,"number":4`:                      2,
		`"nodes":{"count":1,"list":["b"],"range":"b"}`:                                         1,
		`{"count":3,"id":1,"name":"","type":"cpu"}`:                                            2,
		`"user":{"microseconds":0,"seconds":3}`:                                                1, // the script, without its step
	} {
		if got := strings.Count(string(text), want); got != count {
			t.Errorf("%s occurs %d times, want %d: %s", want, got, count, text)
		}
	}
}

func TestElapsedTimesExcludeSuspensions(t *testing.T) {
	start, end := &timestamppb.Timestamp{Seconds: 100}, &timestamppb.Timestamp{Seconds: 200}
	r := &request{version: 42, site: &v1.ListPartitionsResponse{}, client: slurm.NewClient(nil, nil, end.AsTime())}
	for _, j := range []*v1.Job{
		{State: "CANCELLED", SuspendedSeconds: 60, Suspensions: []*v1.JobSuspension{{Start: 120, Seconds: 60}}, Ended: end},
		{State: "RUNNING", SuspendedSeconds: 60, Suspensions: []*v1.JobSuspension{{Start: 120, Seconds: 60}}},
		{State: "SUSPENDED", Suspended: &timestamppb.Timestamp{Seconds: 140}},
	} {
		j.Spec, j.Started, j.Steps = &v1.JobSpec{}, start, []*v1.JobStep{{Started: start}}
		text, err := json.Marshal(r.accountedJob(j))
		must(t, err)
		if strings.Count(string(text), `"elapsed":40,`) != 3 {
			t.Errorf("the job, its script and its step must each have run for 40 s: %s", text)
		}
	}
}

func TestUnlimitedTimeIsNotTheDefault(t *testing.T) {
	ada, _, _ := newPortals(t)
	for i, c := range []struct {
		defaultTime, maxTime     int64
		fields, directives, want string
	}{
		{60, 7200, `"time_limit": {"infinite": true}`, "", `false,"number":120,`},
		{60, 7200, "", "", `false,"number":1,`},
		{60, 0, "", "-t unlimited", `false,"number":5256000,`},
		{0, 0, `"time_limit": 0`, "", "true"},
	} {
		p := &v1.Partition{Name: fmt.Sprint("p", i), Selector: "node=w1", MemoryPerCpu: 64 << 20, MilliCpu: 1000, DefaultTimeSeconds: c.defaultTime, MaxTimeSeconds: c.maxTime}
		must(t, inprocess.ErrOf(v1.NewSiteServiceClient(ada.Operator()).Put(ada.Context(), &v1.PutSiteRequest{Site: &v1.Site{Partitions: []*v1.Partition{p}}})))
		ada.expect(submitLine+jobBody(c.fields, c.directives+" -p "+p.Name), 200, "")
		path := fmt.Sprint("/slurm/v0.0.42/job/", i+1)
		ada.awaitStates(path, "RUNNING")
		ada.expect("GET "+path, 200, `"time_limit":{"infinite":`+c.want)
	}
}

func TestGPUsOnSeveralNodes(t *testing.T) {
	h100, a100 := map[string]int64{"gpu": 1, "gpu/h100": 1}, map[string]int64{"gpu": 1, "gpu/a100": 1}
	j := &v1.Job{
		State: "SUSPENDED", Started: timestamppb.Now(), Node: "a", Cpus: 2, Spec: &v1.JobSpec{PerNode: map[string]int64{"gpu": 1}},
		Shares: []*v1.JobShare{{Node: "a", Cpus: 1, Memory: 1 << 30, Named: h100}, {Node: "b", Cpus: 1, Memory: 1 << 30, Named: a100}},
	}
	n := &v1.JobNode{Cpus: 1, Memory: 1 << 30, AllocatedMemory: 1 << 30, Named: h100, AllocatedNamed: h100}
	p := &v1.PartitionNodes{Partition: &v1.Partition{}, Nodes: []*v1.JobNode{n, n}}
	for _, v := range []version{legacy, 40, 42} {
		r := &request{version: v, site: &v1.ListPartitionsResponse{}, client: slurm.NewClient(nil, nil, time.Now())}
		text, err := json.Marshal([]object{r.encoder().QueuedJob(j), r.accountedJob(j), r.encoder().Node(slurm.Node{JobNode: n}), r.encoder().Partition(r.site, p)})
		must(t, err)
		for want, count := range map[string]int{
			`"gres_detail":["gpu:h100:1","gpu:a100:1"]`:                 1,
			`gres/gpu=2,gres/gpu:a100=1,gres/gpu:h100=1"`:               1,
			`"tres_req_str":"cpu=2,mem=2G,node=2,billing=2,gres/gpu=2"`: 1,
			`"tres_used":"cpu=0,mem=1G,gres/gpu=1,gres/gpu:h100=1"`:     1,
			`name":"b"`:                   1,
			`gres/gpu=2,gres/gpu:h100=2"`: 1, // the partition
			`"name":"gpu:h100"`:           2, // the job and its script
		} {
			if got := strings.Count(string(text), want); got != count {
				t.Errorf("version %v: %s occurs %d times, want %d: %s", v, want, got, count, text)
			}
		}
	}
}

func TestMembersOfADeferredJob(t *testing.T) {
	j := &v1.Job{State: "PENDING", Reason: "BeginTime", Spec: &v1.JobSpec{
		Begin: 900, TimeLimitSeconds: 60, KillOnInvalidDependency: true, MailOn: []string{"END", "INVALID_DEPEND", "TIME_LIMIT"},
	}}
	for v, members := range map[version][]string{
		legacy: {`"eligible_time":900`, `"accrue_time":0`, `"end_time":960`},
		40:     {`"eligible":900`, `"flags":["KILL_INVALID_DEPENDENCY"]`},
		44:     {`"eligible_time":{"infinite":false,"number":900`, `"mail_type":["END","TIME=100%","INVALID_DEPENDENCY"]`},
	} {
		r := &request{version: v, site: &v1.ListPartitionsResponse{}, client: slurm.NewClient(nil, nil, time.Unix(100, 0))}
		text, err := json.Marshal([]object{r.encoder().QueuedJob(j), r.accountedJob(j)})
		must(t, err)
		for _, want := range members {
			if !strings.Contains(string(text), want) {
				t.Errorf("version %v: missing %s in %s", v, want, text)
			}
		}
	}
}
