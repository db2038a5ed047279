package controlplane

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/jobs/ledger"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
)

const (
	historyCommand   = "bench.history"
	historyBlockRows = 500 // rows per block, as the leader packs them
	// submitInterval is the time between two job submissions. At this rate, ten million jobs span a year.
	submitInterval = 3 * time.Second
)

func historyTime(task int) time.Time {
	return time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(task) * submitInterval)
}

// addHistory handles historyCommand, whose payload is a block number. Every second block holds one job array, and
// the other blocks hold individual jobs from 200 users.
func addHistory(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	block := binary.BigEndian.Uint64(payload)
	random, first := rand.New(rand.NewPCG(block, 0)), int(block)*historyBlockRows+1
	var rows []*v1.Job
	for id := first; id < first+historyBlockRows; id++ {
		user, node := random.IntN(200), fmt.Sprint("n", random.IntN(1000))
		started := historyTime(id).Add(time.Duration(random.Int64N(int64(10 * time.Minute))))
		took := time.Duration(random.Int64N(int64(time.Hour)))
		row := &v1.Job{
			Id: uint64(id), User: fmt.Sprint("user", user), Uid: uint32(2000 + user), Cpus: 4, Memory: 8 << 30, State: job.Completed, Node: node,
			Run: numberedRunID("1hkz3v0c8q2m4x7a", id), Shares: []*v1.JobShare{{Node: node, Tasks: 1, Cpus: 4, Memory: 8 << 30}},
			Submitted: timestamppb.New(historyTime(id)), Started: timestamppb.New(started), Ended: timestamppb.New(started.Add(took)),
			Usage: &v1.Usage{UserMicros: random.Int64N(4 * took.Microseconds()), SystemMicros: random.Int64N(1e7), PeakMemory: random.Int64N(1<<21) << 12},
			Spec: &v1.JobSpec{
				Name: fmt.Sprint("align-", random.IntN(1e5)), Herd: measure.Herd, Partition: "batch", CpusPerTask: 4, Memory: 8 << 30, TimeLimitSeconds: 7200,
				WorkDir: fmt.Sprintf("/home/user%d/project", user), Command: fmt.Sprintf("/home/user%d/project/align.sh", user), Output: "logs/%j.out",
			},
		}
		if block%2 == 1 && id > first {
			head := rows[0]
			row.ArrayId, row.Indexes, row.Spec, row.User, row.Uid, row.Submitted = head.Id, fmt.Sprint(id-first), head.Spec, head.User, head.Uid, head.Submitted
		}
		rows = append(rows, row)
	}
	return nil, ledger.Add(tx, rows)
}

// Accounting measures a control node's memory usage and query latency with a long job history. The baseline runs the
// same queries on a short history.
func Accounting(ctx context.Context, b *measure.Bench) error {
	const baselineTasks = 5000
	tasks := measure.Pick(b, 10_000_000, 2*baselineTasks)
	short, err := measureHistory(ctx, *b, baselineTasks)
	if err != nil {
		return err
	}
	long, err := measureHistory(ctx, *b, tasks)
	if err != nil {
		return err
	}
	note := fmt.Sprintf("%d finished tasks from 200 users, half of them in arrays", tasks)
	b.Add(measure.Result{Name: "accounting/one-job", Value: long.oneJob, Unit: "ms", Note: note})
	b.Add(measure.Result{Name: "accounting/one-hour", Value: long.oneHour, Unit: "ms", Note: note})
	b.Add(measure.Result{Name: "accounting/size", Value: float64(long.backupSize) / float64(tasks), Unit: "bytes/task", Note: note})
	note += fmt.Sprintf("; proportional set size of the server after a restart, the queries and a backup; the history adds %.0f MB", float64(long.memory-short.memory)/1e6)
	memory := measure.Result{Name: "accounting/memory", Value: float64(long.memory) / 1e6, Unit: "MB", Note: note}
	b.Add(memory.WithPeer(fmt.Sprint(baselineTasks, " tasks"), float64(short.memory)/1e6, measure.LowerIsBetter))
	return nil
}

type historyCost struct {
	backupSize, memory int64   // bytes in a backup, and bytes of server memory
	oneJob, oneHour    float64 // latency of the list request, in milliseconds
}

// measureHistory loads a job history into a new cluster, restarts the cluster, and queries the middle of the
// history.
func measureHistory(ctx context.Context, b measure.Bench, tasks int) (cost historyCost, err error) {
	if b.Dir, err = os.MkdirTemp(b.Dir, "history"); err != nil {
		return cost, err
	}
	c, err := devcluster.Open(ctx, &b)
	if err != nil {
		return cost, err
	}
	cost.backupSize, err = restoreHistory(ctx, c, b.Dir, tasks)
	if err := errors.Join(err, c.Stop()); err != nil {
		return cost, err
	}
	if c, err = devcluster.Open(ctx, &b); err != nil {
		return cost, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	middle := historyTime(tasks / 2)
	for latency, req := range map[*float64]*v1.ListJobsRequest{
		&cost.oneJob:  {Ids: []uint64{uint64(tasks/2 + 7)}, Details: true},
		&cost.oneHour: {EndedSince: timestamppb.New(middle), SubmittedUntil: timestamppb.New(middle.Add(time.Hour)), Details: true},
	} {
		var rounds []float64
		for range b.NumRounds(5, 1) {
			start := time.Now()
			if err := listJobs(ctx, c, req); err != nil {
				return cost, err
			}
			rounds = append(rounds, time.Since(start).Seconds()*1000)
		}
		*latency = measure.Median(rounds)
	}
	// A backup reads the entire state, as every Raft snapshot does.
	if _, err := c.CLI.Run(ctx, "cluster", "snapshot", filepath.Join(b.Dir, "again.barn")); err != nil {
		return cost, err
	}
	cost.memory, err = c.MemoryOf("server")
	return cost, err
}

func listJobs(ctx context.Context, c *devcluster.Cluster, req *v1.ListJobsRequest) error {
	rows := 0
	stream, err := v1.NewJobServiceClient(c.API).List(ctx, req)
	for err == nil {
		var batch *v1.ListJobsResponse
		batch, err = stream.Recv()
		rows += len(batch.GetJobs())
	}
	switch {
	case !errors.Is(err, io.EOF):
		return err
	case rows == 0:
		return fmt.Errorf("no jobs match %v", req)
	}
	return nil
}

// restoreHistory adds finished tasks to a backup of the cluster and restores that backup. It returns the number of
// bytes by which the backup grew.
func restoreHistory(ctx context.Context, c *devcluster.Cluster, dir string, tasks int) (int64, error) {
	small, large := filepath.Join(dir, "small.barn"), filepath.Join(dir, "large.barn")
	if _, err := c.CLI.Run(ctx, "cluster", "snapshot", small); err != nil {
		return 0, err
	}
	err := extendBackup(ctx, c, small, large, func(s *barn.Barn, _ []keyValue) (err error) {
		for block := uint64(0); err == nil && block < uint64(tasks/historyBlockRows); block++ {
			_, err = s.Propose(ctx, barn.Command{Kind: historyCommand, Version: 1, Payload: binary.BigEndian.AppendUint64(nil, block), Time: time.Now()})
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	smallInfo, smallErr := os.Stat(small)
	largeInfo, largeErr := os.Stat(large)
	if err := errors.Join(smallErr, largeErr); err != nil {
		return 0, err
	}
	_, err = c.CLI.Run(ctx, "cluster", "restore", large, "--yes")
	return largeInfo.Size() - smallInfo.Size(), err
}
