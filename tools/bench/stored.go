package main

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

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/procmem"
)

// stored measures how long a control node with many ended runs takes to answer after its start, and the memory that
// it holds then, against an etcd that has the same bytes, a key for each run.
func stored(ctx context.Context, b *bench) error {
	etcd, err := need("etcd")
	if err != nil {
		return err
	}
	runs := pick(b, 100_000, 500)
	content, err := storeRuns(ctx, b, runs)
	if err != nil {
		return err
	}
	dir := filepath.Join(b.dir, "stored-etcd")
	if err := fillEtcd(ctx, etcd, dir, content, runs); err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	var took, held [2][]float64
	for range b.repeats(5, 1) {
		for i, start := range []func() (time.Duration, int64, error){
			func() (time.Duration, int64, error) { return restartOurs(ctx, b) },
			func() (time.Duration, int64, error) { return restartEtcd(ctx, etcd, dir) },
		} {
			t, m, err := start()
			if err != nil {
				return err
			}
			took[i], held[i] = append(took[i], t.Seconds()), append(held[i], float64(m)/1e6)
		}
	}
	size := fmt.Sprintf("%d ended runs of one slice, %.0f MB", runs, float64(runs*len(content))/1e6)
	start := Result{Name: "stored/start", Value: median(took[0]), Unit: "s", Note: size + "; from the start of `runink dev` until `runink ps --all` has answered, against etcd until it has a leader"}
	b.add(start.against("etcd", median(took[1]), lower))
	memory := Result{Name: "stored/memory", Value: median(held[0]), Unit: "MB", Note: size + "; proportional set size of the server then, with the pages of its files that it has read"}
	b.add(memory.against("etcd", median(held[1]), lower))
	b.logf("   %s: %s s and %s MB, etcd %s s and %s MB", size, number(median(took[0])), number(median(held[0])), number(median(took[1])), number(median(held[1])))
	return nil
}

func restartOurs(ctx context.Context, b *bench) (took time.Duration, held int64, err error) {
	begin := time.Now()
	c, err := openCluster(ctx, b)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	if _, err = c.cli.Run(ctx, "ps", "--all"); err != nil {
		return 0, 0, err
	}
	took = time.Since(begin)
	held, err = c.held("server")
	return took, held, err
}

func restartEtcd(ctx context.Context, etcd, dir string) (took time.Duration, held int64, err error) {
	begin := time.Now()
	s, err := startEtcd(ctx, etcd, dir, 1)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	took = time.Since(begin)
	held, err = procmem.Held("/proc", s.procs[0].cmd.Process.Pid)
	return took, held, err
}

// storeRuns gives a cluster so many copies of a run that it ran, and returns what the state has of one.
func storeRuns(ctx context.Context, b *bench, runs int) (content []byte, err error) {
	c, err := startCluster(ctx, b)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	one, many := filepath.Join(b.dir, "one.barn"), filepath.Join(b.dir, "many.barn")
	if _, err := c.cli.Run(ctx, "cluster", "snapshot", one); err != nil {
		return nil, err
	}
	id, err := os.ReadFile(filepath.Join(b.dir, "Stock.id"))
	if err != nil {
		return nil, err
	}
	if content, err = multiply(ctx, one, strings.TrimSpace(string(id)), runs, many); err != nil {
		return nil, fmt.Errorf("multiply a run: %w", err)
	}
	_, err = c.cli.Run(ctx, "cluster", "restore", many, "--yes")
	return content, err
}

type pair struct {
	Key   string
	Value []byte
}

// multiply writes a backup that has what another one has, and so many copies of one of its runs.
func multiply(ctx context.Context, from, run string, copies int, to string) (content []byte, err error) {
	err = extendBackup(ctx, from, to, func(s *barn.Barn, all []pair) error {
		var its []pair
		for _, p := range all {
			if strings.Contains(p.Key, run) {
				its = append(its, p)
				content = append(append(content, p.Key...), p.Value...)
			}
		}
		if len(its) == 0 {
			return fmt.Errorf("the backup has nothing of run %s", run)
		}
		const atOnce = 50
		for first := 0; first < copies; first += atOnce {
			var pairs []pair
			for i := first; i < min(first+atOnce, copies); i++ {
				id := numbered(run, i)
				for _, p := range its {
					pairs = append(pairs, pair{strings.ReplaceAll(p.Key, run, id), bytes.ReplaceAll(p.Value, []byte(run), []byte(id))})
				}
			}
			if err := fill(ctx, s, pairs); err != nil {
				return err
			}
		}
		return nil
	})
	return content, err
}

// extendBackup writes a backup that has what another one has, and what extend adds to it.
func extendBackup(ctx context.Context, from, to string, extend func(s *barn.Barn, has []pair) error) (err error) {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	v, err := barn.ReadBackup(f)
	if err != nil {
		return err
	}
	var all []pair
	v.Range("/", func(key string, val barn.Value) bool {
		if !strings.HasPrefix(key, "/audit/") { // only Barn writes there
			all = append(all, pair{key, val.Data})
		}
		return true
	})
	s, err := openFiller(ctx, to+".dir", v.StateVersion())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := fill(ctx, s, all); err != nil {
		return err
	}
	if err := extend(s, all); err != nil {
		return err
	}
	filled, err := s.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	return errors.Join(filled.Backup(ctx, out), out.Close())
}

const fillCommand = "bench.fill"

// openFiller opens a Barn of one replica that takes whatever keys it is given.
func openFiller(ctx context.Context, dir string, stateVersion uint16) (*barn.Barn, error) {
	reg := &barn.Registry{}
	reg.Handle(fillCommand, 1, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		var pairs []pair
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
		err = s.Raise(ctx, stateVersion)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func fill(ctx context.Context, s *barn.Barn, pairs []pair) error {
	data, err := json.Marshal(pairs)
	if err != nil {
		return err
	}
	_, err = s.Propose(ctx, barn.Command{Kind: fillCommand, Version: 1, Payload: data, Time: time.Now()})
	return err
}

// numbered is the id of a run with another end.
func numbered(run string, i int) string {
	const digits = "0123456789abcdefghjkmnpqrstvwxyz"
	id := []byte(run)
	for p := len(id) - 1; p >= len(id)-4; p-- {
		id[p] = digits[i%len(digits)]
		i /= len(digits)
	}
	return string(id)
}

// fillEtcd writes so many keys with the same content.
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
			answered: func([]byte) error { return nil },
		}
	}
	return call(ctx, s.leader, "/"+kvService+"/Put", callers)
}
