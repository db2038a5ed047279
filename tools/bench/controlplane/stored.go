package controlplane

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/procmem"
	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
)

// Stored measures how long a control node with many finished runs takes to start serving requests, and how much
// memory it uses at that point. The peer is etcd with the same bytes, stored under one key per run.
func Stored(ctx context.Context, b *measure.Bench) error {
	etcd, err := measure.FindTool("etcd")
	if err != nil {
		return err
	}
	runs := measure.Pick(b, 100_000, 500)
	content, err := storeRuns(ctx, b, runs)
	if err != nil {
		return err
	}
	dir := filepath.Join(b.Dir, "stored-etcd")
	if err := fillEtcd(ctx, etcd, dir, content, runs); err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	var startTimes, memoryMB [2][]float64
	for range b.NumRounds(5, 1) {
		for i, start := range []func() (time.Duration, int64, error){
			func() (time.Duration, int64, error) { return restartRunink(ctx, b) },
			func() (time.Duration, int64, error) { return restartEtcd(ctx, etcd, dir) },
		} {
			t, m, err := start()
			if err != nil {
				return err
			}
			startTimes[i], memoryMB[i] = append(startTimes[i], t.Seconds()), append(memoryMB[i], float64(m)/1e6)
		}
	}
	size := fmt.Sprintf("%d finished single-slice runs, %.0f MB", runs, float64(runs*len(content))/1e6)
	start := measure.Result{Name: "stored/start", Value: measure.Median(startTimes[0]), Unit: "s", Note: size + "; from starting `runink dev` until `runink ps --all` returns, compared with starting etcd until it has a leader"}
	b.Add(start.WithPeer("etcd", measure.Median(startTimes[1]), measure.LowerIsBetter))
	memory := measure.Result{Name: "stored/memory", Value: measure.Median(memoryMB[0]), Unit: "MB", Note: size + "; proportional set size of the server after startup, including the file pages that it has read"}
	b.Add(memory.WithPeer("etcd", measure.Median(memoryMB[1]), measure.LowerIsBetter))
	b.Logf("   %s: %s s and %s MB, etcd %s s and %s MB", size, measure.FormatNumber(measure.Median(startTimes[0])), measure.FormatNumber(measure.Median(memoryMB[0])), measure.FormatNumber(measure.Median(startTimes[1])), measure.FormatNumber(measure.Median(memoryMB[1])))
	return nil
}

func restartRunink(ctx context.Context, b *measure.Bench) (took time.Duration, memory int64, err error) {
	begin := time.Now()
	c, err := devcluster.Open(ctx, b)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	if _, err = c.CLI.Run(ctx, "ps", "--all"); err != nil {
		return 0, 0, err
	}
	took = time.Since(begin)
	memory, err = c.MemoryOf("server")
	return took, memory, err
}

func restartEtcd(ctx context.Context, etcd, dir string) (took time.Duration, memory int64, err error) {
	begin := time.Now()
	s, err := startEtcd(ctx, etcd, dir, 1)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	took = time.Since(begin)
	memory, err = procmem.Usage("/proc", s.replicas[0].Cmd.Process.Pid)
	return took, memory, err
}

// storeRuns runs one pipeline on a new cluster and then adds the given number of copies of that run to the cluster's
// state. It returns the keys and values of one run, concatenated.
func storeRuns(ctx context.Context, b *measure.Bench, runs int) (content []byte, err error) {
	c, err := devcluster.Start(ctx, b)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	originalBackup, extendedBackup := filepath.Join(b.Dir, "one.barn"), filepath.Join(b.Dir, "many.barn")
	if _, err := c.CLI.Run(ctx, "cluster", "snapshot", originalBackup); err != nil {
		return nil, err
	}
	id, err := os.ReadFile(filepath.Join(b.Dir, "Stock.id"))
	if err != nil {
		return nil, err
	}
	if content, err = copyRun(ctx, c, originalBackup, strings.TrimSpace(string(id)), runs, extendedBackup); err != nil {
		return nil, fmt.Errorf("copy run: %w", err)
	}
	_, err = c.CLI.Run(ctx, "cluster", "restore", extendedBackup, "--yes")
	return content, err
}

type keyValue struct {
	Key   string
	Value []byte
}

// copyRun copies the backup file src to dst, adding the given number of copies of one run. It returns that run's
// keys and values, concatenated.
func copyRun(ctx context.Context, c *devcluster.Cluster, src, run string, copies int, dst string) (content []byte, err error) {
	err = extendBackup(ctx, c, src, dst, func(s *barn.Barn, all []keyValue) error {
		var runPairs []keyValue
		for _, p := range all {
			if strings.Contains(p.Key, run) {
				runPairs = append(runPairs, p)
				content = append(append(content, p.Key...), p.Value...)
			}
		}
		if len(runPairs) == 0 {
			return fmt.Errorf("run %s not found in the backup", run)
		}
		const batchSize = 50
		for first := 0; first < copies; first += batchSize {
			var pairs []keyValue
			for i := first; i < min(first+batchSize, copies); i++ {
				id := numberedRunID(run, i)
				for _, p := range runPairs {
					pairs = append(pairs, keyValue{strings.ReplaceAll(p.Key, run, id), bytes.ReplaceAll(p.Value, []byte(run), []byte(id))})
				}
			}
			if err := putAll(ctx, s, pairs); err != nil {
				return err
			}
		}
		return nil
	})
	return content, err
}

// extendBackup reads the backup file src, calls extend to add to its state, and writes the result to dst.
func extendBackup(ctx context.Context, c *devcluster.Cluster, src, dst string, extend func(s *barn.Barn, existing []keyValue) error) (err error) {
	f, err := backup.Open(src, backup.ClusterKeys(ctx, c.API, ""))
	if err != nil {
		return err
	}
	v := f.State
	var all []keyValue
	v.Range("/", func(key string, val barn.Value) bool {
		if !strings.HasPrefix(key, "/audit/") { // only Barn itself may write audit keys
			all = append(all, keyValue{key, val.Data})
		}
		return true
	})
	s, err := openScratchBarn(ctx, dst+".dir", v.StateVersion())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := putAll(ctx, s, all); err != nil {
		return err
	}
	if err := extend(s, all); err != nil {
		return err
	}
	filled, err := s.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	out, err := os.Create(dst)
	if err != nil {
		return err
	}
	return errors.Join(filled.Backup(ctx, out), out.Close())
}

const fillCommand = "bench.fill"

// openScratchBarn opens a single-replica Barn that stores arbitrary keys.
func openScratchBarn(ctx context.Context, dir string, stateVersion uint16) (*barn.Barn, error) {
	reg := &barn.Registry{}
	reg.Handle(fillCommand, 1, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		var pairs []keyValue
		if err := json.Unmarshal(payload, &pairs); err != nil {
			return nil, err
		}
		for _, p := range pairs {
			tx.Put(p.Key, p.Value)
		}
		return nil, nil
	})
	reg.Handle(historyCommand, 1, addHistory, barn.Unaudited())
	addr, trans := raft.NewInmemTransport("")
	s, err := barn.Open(ctx, barn.Config{
		ID: "n1", Dir: dir, Registry: reg, Transport: barn.Transport{Custom: trans}, Logger: slog.New(slog.DiscardHandler),
		TimeScale: 1, DiskReserve: 1, Fatal: func(err error) { fmt.Fprintln(os.Stderr, "bench: barn:", err); os.Exit(1) },
	})
	if err != nil {
		return nil, err
	}
	err = s.Bootstrap([]barn.Member{{ID: "n1", Addr: string(addr), Voter: true}})
	if err == nil {
		_, err = s.WaitLeadership(ctx)
	}
	if err == nil && stateVersion > 1 {
		err = s.RaiseStateVersion(ctx, stateVersion)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func putAll(ctx context.Context, s *barn.Barn, pairs []keyValue) error {
	data, err := json.Marshal(pairs)
	if err != nil {
		return err
	}
	_, err = s.Propose(ctx, barn.Command{Kind: fillCommand, Version: 1, Payload: data, Time: time.Now()})
	return err
}

// numberedRunID returns a run ID whose last four characters are replaced by an encoding of i.
func numberedRunID(run string, i int) string {
	const digits = "0123456789abcdefghjkmnpqrstvwxyz"
	id := []byte(run)
	for p := len(id) - 1; p >= len(id)-4; p-- {
		id[p] = digits[i%len(digits)]
		i /= len(digits)
	}
	return string(id)
}

// fillEtcd writes the given number of keys to etcd, each with content as its value.
func fillEtcd(ctx context.Context, etcd, dir string, content []byte, keys int) (err error) {
	s, err := startEtcd(ctx, etcd, dir, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	next := 0
	callers := make([]*caller, 64)
	for i := range callers {
		callers[i] = &caller{
			next: func() ([]byte, bool) {
				next++
				return putRequest(fmt.Appendf(nil, "run/%06d", next), content), next <= keys
			},
			onResponse: func([]byte) error { return nil },
		}
	}
	return runCallers(ctx, s.leader, "/"+kvService+"/Put", callers)
}
