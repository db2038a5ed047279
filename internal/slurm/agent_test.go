package slurm

import (
	"bufio"
	"context"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/job/plainserver"
)

func noon() time.Time { return time.Date(2030, 1, 15, 12, 0, 0, 0, time.UTC) }

// recordingAgent is a fake agent with fixed jobs and nodes, so that output can be compared byte for byte.
// TestBatchJobs in tools/e2e/processes runs the commands on a real cluster.
type recordingAgent struct {
	v1.UnimplementedJobServiceServer
	socket    string
	release   string    // of Slurm
	extraJobs []*v1.Job // listed after sampleJobs

	mu            sync.Mutex
	submitted     []*v1.SubmitJobRequest
	changed       []*v1.ChangeJobRequest
	waits         []*v1.WaitForJobResponse // the next responses to Wait; nil simulates an outage
	dropResponses int                      // the number of Submit responses to drop
}

func startAgent(t *testing.T, a *recordingAgent) *recordingAgent {
	a.socket = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", a.socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	v1.RegisterJobServiceServer(s, a)
	go s.Serve(l)
	t.Cleanup(s.Stop)
	forSbatch, err := net.Listen("unix", plain.SocketPath(a.socket))
	if err != nil {
		t.Fatal(err)
	}
	go plainserver.Server{Jobs: a, MaxSize: 1 << 20}.Serve(t.Context(), forSbatch)
	return a
}

// newTestProcess returns the process and arguments for a command line run by the user ada. The line may start with
// environment variables.
func newTestProcess(t *testing.T, line, stdin string, stdout, stderr io.Writer) (*process, []string) {
	words, err := cmdline.SplitWords(line)
	if err != nil {
		t.Fatal(err)
	}
	at := slices.IndexFunc(words, func(w string) bool { return !strings.Contains(w, "=") })
	return &process{
		Process: &cmdline.Process{
			Name: words[at], Env: slices.Clone(words[:at]), Now: noon(),
			Stdin: strings.NewReader(stdin), Stdout: bufio.NewWriter(stdout), Stderr: stderr, StderrIsTerminal: true,
		},
		uid: 2001, rawStdout: stdout, rawStderr: stderr,
	}, words[at+1:]
}

func (a *recordingAgent) run(t *testing.T, line, stdin string) (stdout, stderr string, code int) {
	var out, errOut strings.Builder
	p, args := newTestProcess(t, line, stdin, &out, &errOut)
	p.Socket = a.socket
	code = p.main(t.Context(), args)
	return out.String(), errOut.String(), code
}

// requests returns the recorded requests and clears them.
func (a *recordingAgent) requests() (submitted []*v1.SubmitJobRequest, changed []*v1.ChangeJobRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	submitted, changed, a.submitted, a.changed = a.submitted, a.changed, nil, nil
	return submitted, changed
}

func (a *recordingAgent) Submit(_ context.Context, req *v1.SubmitJobRequest) (*v1.SubmitJobResponse, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.submitted = append(a.submitted, req); len(a.submitted) <= a.dropResponses {
		return nil, status.Error(codes.Unavailable, "no leader")
	}
	return &v1.SubmitJobResponse{Id: 42}, nil
}

func (a *recordingAgent) Change(_ context.Context, req *v1.ChangeJobRequest) (*v1.ChangeJobResponse, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if req.Id == 999 {
		return nil, status.Error(codes.NotFound, "job 999 not found")
	}
	if req.Id == 998 {
		return nil, status.Error(codes.FailedPrecondition, job.AlreadyFinished)
	}
	a.changed = append(a.changed, req)
	return &v1.ChangeJobResponse{}, nil
}

// CancelMany cancels all but the last job if the first is 901. Otherwise it rejects the call.
func (a *recordingAgent) CancelMany(ctx context.Context, req *v1.CancelManyJobsRequest) (*v1.CancelManyJobsResponse, error) {
	if req.Ids[0] != 901 {
		return a.UnimplementedJobServiceServer.CancelMany(ctx, req)
	}
	return &v1.CancelManyJobsResponse{Remaining: req.Ids[len(req.Ids)-1:]}, nil
}

func (a *recordingAgent) List(req *v1.ListJobsRequest, stream grpc.ServerStreamingServer[v1.ListJobsResponse]) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	jobs := slices.DeleteFunc(append(sampleJobs(), a.extraJobs...), func(j *v1.Job) bool {
		if len(req.Ids) > 0 {
			return !slices.Contains(req.Ids, j.Id) && !slices.Contains(req.Ids, j.ArrayId)
		}
		return j.Ended != nil && (req.EndedSince == nil || j.Ended.Seconds < req.EndedSince.Seconds)
	})
	if !req.Brief {
		return stream.Send(&v1.ListJobsResponse{Jobs: jobs})
	}
	b := &v1.BriefJobs{}
	for i, j := range jobs {
		job.SizeOf(j).AppendTo(b)
		b.Kinds, b.Kind, b.Id, b.Priority = append(b.Kinds, job.BriefWithoutSize(j)), append(b.Kind, uint32(i)), append(b.Id, j.Id), append(b.Priority, j.Priority)
		b.ExpectedStart = append(b.ExpectedStart, j.ExpectedStart.GetSeconds())
		b.NameLength, b.Names = append(b.NameLength, uint32(len(j.Spec.Name))), b.Names+j.Spec.Name
	}
	return stream.Send(&v1.ListJobsResponse{Brief: b})
}

func (a *recordingAgent) Wait(context.Context, *v1.WaitForJobRequest) (answer *v1.WaitForJobResponse, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if answer, a.waits = a.waits[0], a.waits[1:]; answer == nil {
		err = status.Error(codes.Unavailable, "no leader")
	}
	return answer, err
}

func ago(seconds int64) *timestamppb.Timestamp {
	return &timestamppb.Timestamp{Seconds: noon().Unix() - seconds}
}

func sampleJobs() []*v1.Job {
	sweep := &v1.JobSpec{Name: "my-very-long-sweep", Throttle: 2, TimeLimitSeconds: 7 * cmdline.Minute, Comment: "two words"}
	jobs := []*v1.Job{
		{Id: 1, Spec: &v1.JobSpec{Name: "old"}, State: job.Completed, Started: ago(2 * cmdline.Day), Ended: ago(cmdline.Day - 5)},
		{Id: 2, Spec: &v1.JobSpec{Name: "slow"}, State: job.Timeout, Reason: "TimeLimit", ExitSignal: 15, Started: ago(2 * cmdline.Hour), Ended: ago(cmdline.Hour)},
		{Id: 3, Spec: &v1.JobSpec{Name: "big"}, State: job.OutOfMemory, Reason: "OutOfMemory", Started: ago(70), Ended: ago(60)},
		{Id: 5, ArrayId: 4, Indexes: "1", Spec: sweep, State: job.Failed, Reason: "NonZeroExitCode", ExitCode: 4, Started: ago(90), Ended: ago(80)},
		{Id: 6, ArrayId: 4, Indexes: "2", Spec: sweep, State: job.Running, Started: ago(61)},
		{Id: 4, ArrayId: 4, Indexes: "3-6", Spec: sweep, State: job.Pending, Reason: "JobArrayTaskLimit"},
		{Id: 10, User: "bob", Uid: 2002, Spec: &v1.JobSpec{Name: "\x1b[2J\n7 R\u202e"}, State: job.Running, Started: ago(cmdline.Day + 1)},
	}
	for _, j := range jobs {
		j.Spec.Herd, j.Spec.Partition, j.Spec.WorkDir, j.Cpus, j.Memory, j.Submitted = "lab", "batch", "/home/work", 2, 1536<<20, ago(2*cmdline.Day)
		if j.User == "" {
			j.User, j.Uid, j.Group = "ada", 2001, &v1.Group{Name: "staff", Gid: 50}
		}
		if j.Started != nil {
			j.Node = "n1"
		}
	}
	// Job 2 has everything that the accounting records: two nodes with GPUs, a licence, steps, and an earlier
	// attempt.
	wide, gpus := jobs[1], map[string]int64{"gpu": 2, "gpu/h100": 2}
	wide.Spec.Qos, wide.Spec.PerNode, wide.Spec.PerJob = "long", map[string]int64{"gpu/h100": 2}, map[string]int64{"licence/matlab": 1}
	wide.Shares = []*v1.JobShare{{Node: "n1", Cpus: 1, Memory: wide.Memory, Named: gpus}, {Node: "n2", Cpus: 1, Memory: wide.Memory, Named: gpus}}
	wide.Restarts, wide.Usage = 1, &v1.Usage{UserMicros: 3700e6, SystemMicros: 2500e3, PeakMemory: 900 << 20}
	wide.Usage.Gpus = &v1.GPUUsage{Utilization: 250, Measured: 4, PeakMemory: 30 << 30, PeakUtilization: 390}
	wide.EarlierAttempts = []*v1.Job{{State: job.Requeued, Node: "n3", Started: ago(3 * cmdline.Hour), Ended: ago(3*cmdline.Hour - 20)}}
	wide.Steps = []*v1.JobStep{
		{Name: "prepare", Tasks: 1, Cpus: 1, Started: ago(3 * cmdline.Hour), Ended: ago(3*cmdline.Hour - 5)},
		{Attempt: 1, Name: "solve", Tasks: 2, Cpus: 2, Memory: 600 << 20, Gpus: 3, Shares: []uint32{0, 1}, Started: ago(2 * cmdline.Hour), Ended: ago(2*cmdline.Hour - 40), ExitCode: 3, Usage: &v1.Usage{UserMicros: 70e6, PeakMemory: 5 << 20}},
		{Attempt: 1, Number: 1, Name: "plot", Tasks: 1, Cpus: 1, Shares: []uint32{1}, Started: ago(cmdline.Hour + 30)},
	}
	jobs[4].Usage = &v1.Usage{UserMicros: 59e6, PeakMemory: 100 << 20}
	jobs[5].Priority, jobs[5].ExpectedStart = 1200, ago(-cmdline.Hour)
	return jobs
}

func (a *recordingAgent) ListPartitions(context.Context, *v1.ListPartitionsRequest) (*v1.ListPartitionsResponse, error) {
	nodes := []*v1.JobNode{
		{Name: "n1", State: "ready", AllocatedCpus: 4},
		{Name: "n10", State: "ready"},
		{Name: "n2", State: "drained", Reason: "new disk"},
		{Name: "n3", State: "lost"},
		{Name: "n9", State: "ready"},
	}
	for _, n := range nodes {
		n.Cpus, n.Memory, n.Labels = 4, 8<<30, map[string]string{"node": n.Name, "pool": "batch", "runs-jobs": "true"}
		n.Labels["switch-0"], n.Labels["switch-1"] = "leaf"+decimal(int(n.Name[len(n.Name)-1]%2)), "spine"
	}
	nodes[1].Load, nodes[4].Load = &v1.NodeLoad{Load: 0.5, FreeMemory: 7 << 30}, &v1.NodeLoad{Load: 1.25, FreeMemory: 6 << 30}
	return &v1.ListPartitionsResponse{Cluster: "prod", Slurm: &v1.SlurmSettings{Release: a.release}, Caller: &v1.User{Name: "ada", Herds: []string{"lab", "course"}}, Partitions: []*v1.PartitionNodes{
		{Partition: &v1.Partition{Name: "batch", IsDefault: true, MaxTimeSeconds: 2 * cmdline.Day, MemoryPerCpu: 1 << 30}, Nodes: nodes},
		{Partition: &v1.Partition{Name: "debug"}, Nodes: nodes[:1]},
		{Partition: &v1.Partition{Name: "empty"}},
	}, Accounts: []*v1.JobAccount{{Name: "lab", Qos: []string{"short", "spot"}}}, Qos: []*v1.QOS{
		{Name: "short", MaxTimeSeconds: cmdline.Hour, MaxJobsPerUser: 2, MaxPerUser: &v1.Resources{MilliCpu: 8000, Named: map[string]int64{"gpu": 4}}},
		{Name: "spot", Class: &v1.JobClass{Preempt: "requeue", GraceSeconds: 120}},
	}}, nil
}
