package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/tools/bench/measure"
)

// replicaSet is a running group of Barn or etcd replicas, with the address of its leader.
type replicaSet struct {
	name     string
	leader   string
	replicas []*measure.Daemon
}

// Barn runs the benchmark group "barn", which compares the Barn store with etcd. The group measures durable writes
// and linearizable reads over the network. Both stores use the same client, messages and disk.
func Barn(ctx context.Context, b *measure.Bench) error {
	etcd, err := measure.FindTool("etcd")
	if err != nil {
		return err
	}
	for _, replicas := range []int{1, 3} {
		if err := compareWithEtcd(ctx, b, etcd, replicas); err != nil {
			return fmt.Errorf("%d replicas: %w", replicas, err)
		}
	}
	return nil
}

func compareWithEtcd(ctx context.Context, b *measure.Bench, etcd string, replicas int) (err error) {
	dir := filepath.Join(b.Dir, fmt.Sprintf("barn-%d", replicas))
	barnSet, err := startBarn(ctx, filepath.Join(dir, "runink"), replicas, false)
	if err != nil {
		return fmt.Errorf("barn: %w", err)
	}
	defer func() { err = errors.Join(err, barnSet.stop()) }()
	etcdSet, err := startEtcd(ctx, etcd, filepath.Join(dir, "etcd"), replicas)
	if err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	defer func() { err = errors.Join(err, etcdSet.stop()) }()

	duration := measure.Pick(b, 3*time.Second, 300*time.Millisecond)
	p := measure.Plot{Title: fmt.Sprintf("barn: durable writes per second by number of clients (%d replicas)", replicas), X: "clients", Y: "writes/s", LogX: true, LogY: true}
	lines := []measure.Series{{Name: "Runink"}, {Name: "etcd"}}
	for _, op := range []string{"write", "read"} {
		for _, clients := range measure.Pick(b, []int{1, 16, 256}, []int{1, 16}) {
			var samples [2]loadSamples
			for range b.NumRounds(5, 1) {
				for i, s := range []*replicaSet{barnSet, etcdSet} {
					if err := samples[i].measureRound(ctx, s, op, clients, duration); err != nil {
						return fmt.Errorf("%s, %s with %d clients: %w", s.name, op, clients, err)
					}
				}
			}
			name := fmt.Sprintf("barn/%dx/%s/%d", replicas, op, clients)
			note := fmt.Sprintf("%d replicas on loopback sharing one disk, %d gRPC clients, %d-byte values; Runink uses mutual TLS between replicas, etcd does not", replicas, clients, barnValueSize)
			if op == "read" {
				note += "; linearizable"
			}
			rate := measure.Result{Name: name, Value: measure.Median(samples[0].rate), Unit: op + "s/s", Note: note}
			b.Add(rate.WithPeer("etcd", measure.Median(samples[1].rate), measure.HigherIsBetter))
			p99 := measure.Result{Name: name + "/p99", Value: measure.Median(samples[0].p99), Unit: "ms", Note: note}
			b.Add(p99.WithPeer("etcd", measure.Median(samples[1].p99), measure.LowerIsBetter))
			cpu := measure.Result{Name: name + "/cpu", Value: measure.Median(samples[0].cpu), Unit: "µs of CPU", Note: note}
			b.Add(cpu.WithPeer("etcd", measure.Median(samples[1].cpu), measure.LowerIsBetter))
			b.Logf("   %s: Barn %s/s, etcd %s/s", name, measure.FormatNumber(measure.Median(samples[0].rate)), measure.FormatNumber(measure.Median(samples[1].rate)))
			if op == "write" {
				for i := range lines {
					lines[i].Points = append(lines[i].Points, measure.Point{X: float64(clients), Y: measure.Median(samples[i].rate)})
				}
			}
		}
	}
	p.Series = lines
	return b.WritePlot(fmt.Sprintf("barn-writes-%d", replicas), p)
}

// startBarn starts Barn replicas and waits for a leader.
func startBarn(ctx context.Context, dir string, replicas int, plain bool) (*replicaSet, error) {
	cert, key, err := newCertificate()
	if err != nil {
		return nil, err
	}
	addrs, err := measure.FreeAddresses(2 * replicas)
	if err != nil {
		return nil, err
	}
	s := &replicaSet{name: "barn"}
	members := map[string]string{}
	for i := range replicas {
		members[fmt.Sprintf("n%d", i)] = addrs[replicas+i]
	}
	for i := replicas - 1; i >= 0; i-- { // the bootstrapping replica starts last
		c := replicaConfig{ID: fmt.Sprintf("n%d", i), Dir: filepath.Join(dir, fmt.Sprintf("n%d", i)), Listen: addrs[i], Raft: addrs[replicas+i], Cert: cert, Key: key, Plain: plain}
		if i == 0 {
			c.Members = members
		}
		arg, err := json.Marshal(c)
		if err != nil {
			return nil, errors.Join(err, s.stop())
		}
		if err := s.start(c.Dir, true, "/proc/self/exe", ReplicaCommand, string(arg)); err != nil {
			return nil, errors.Join(err, s.stop())
		}
	}
	return s, s.waitForLeader(ctx, addrs[:replicas])
}

// startEtcd starts etcd replicas with etcd's default settings and waits for a leader.
func startEtcd(ctx context.Context, etcd, dir string, replicas int) (*replicaSet, error) {
	addrs, err := measure.FreeAddresses(2 * replicas)
	if err != nil {
		return nil, err
	}
	s := &replicaSet{name: "etcd"}
	var cluster []string
	for i := range replicas {
		cluster = append(cluster, fmt.Sprintf("n%d=http://%s", i, addrs[replicas+i]))
	}
	for i := range replicas {
		name, client, peer := fmt.Sprintf("n%d", i), "http://"+addrs[i], "http://"+addrs[replicas+i]
		data := filepath.Join(dir, name)
		if err := s.start(data, false, etcd, "--name", name, "--data-dir", data, "--log-level", "error", "--logger", "zap",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new"); err != nil {
			return nil, errors.Join(err, s.stop())
		}
	}
	return s, s.waitForLeader(ctx, addrs[:replicas])
}

// start starts one replica and sends its output to a log file next to dir. If stopByStdin is true, the replica is
// stopped by closing its standard input.
func (s *replicaSet) start(dir string, stopByStdin bool, argv ...string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	log, err := os.Create(dir + ".log")
	if err != nil {
		return err
	}
	p := &measure.Daemon{Cmd: exec.Command(argv[0], argv[1:]...), Log: log}
	p.Cmd.Stdout, p.Cmd.Stderr = log, log
	p.Cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if stopByStdin {
		if p.Stdin, err = p.Cmd.StdinPipe(); err != nil {
			return errors.Join(err, log.Close())
		}
	}
	if err := p.Cmd.Start(); err != nil {
		return errors.Join(err, log.Close())
	}
	s.replicas = append(s.replicas, p)
	return nil
}

// waitForLeader polls the replicas until one of them is the leader, and records its address.
func (s *replicaSet) waitForLeader(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	for {
		for _, a := range addrs {
			ok, err := isLeader(ctx, a)
			if err == nil && ok {
				s.leader = a
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("no leader elected within a minute%s", measure.LogTails(s.replicas)), s.stop())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// isLeader reports whether the replica at addr is the leader.
func isLeader(ctx context.Context, addr string) (bool, error) {
	leader := false
	err := callOnce(ctx, addr, "/"+statusService+"/Status", nil, func(msg []byte) (err error) {
		leader, err = parseIsLeader(msg)
		return err
	})
	return leader, err
}

// cpu returns the total CPU time of all replicas so far, in seconds.
func (s *replicaSet) cpu() (total float64, err error) {
	for _, p := range s.replicas {
		c, err := measure.TreeCPU("/proc", p.Cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		total += c.Total
	}
	return total, nil
}

// stop stops the replicas and waits for them to exit.
func (s *replicaSet) stop() error {
	var stopErr error
	for _, p := range s.replicas {
		var err error
		if p.Stdin != nil {
			err = p.Stdin.Close()
		} else {
			err = p.Cmd.Process.Signal(syscall.SIGTERM)
		}
		werr := p.Cmd.Wait()
		if ee, ok := errors.AsType[*exec.ExitError](werr); ok && p.Stdin == nil {
			if ws, ok := ee.Sys().(syscall.WaitStatus); ok && ws.Signaled() && ws.Signal() == syscall.SIGTERM {
				werr = nil // etcd exits by re-raising the signal that it received
			}
		}
		stopErr = errors.Join(stopErr, err, werr, p.Log.Close())
	}
	s.replicas = nil
	return stopErr
}
