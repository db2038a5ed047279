package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"

	"github.com/runink/runink/tools/netcluster"
)

// tcpFigures is what qperf prints with -uu.
var tcpFigures = regexp.MustCompile(`(?s)bw += +([\d.]+) bytes/sec.*latency += +([\d.]+) ns`)

// networks measures one TCP connection between two nodes with qperf: outside of any job, and in a job on each kind of network.
func (j *jobsBench) networks(ctx context.Context, c *netcluster.Cluster) error {
	if _, err := exec.LookPath("qperf"); err != nil {
		return fmt.Errorf("%w (make bench-setup installs the peers)", err)
	}
	client, server := c.Nodes[1], c.Nodes[2]
	partition := []string{"--nodes-with", "pair", "--memory-per-cpu", "128Mi"}
	if err := operate(ctx, c, [][]string{
		{"node", "label", client.Name, "pair=true"},
		{"node", "label", server.Name, "pair=true"},
		append([]string{"partition", "put", "own"}, partition...),
		append([]string{"partition", "put", "node", "--network", "node"}, partition...),
	}); err != nil {
		return err
	}
	ask := func(host string) string {
		return fmt.Sprintf("qperf %s --wait_server 60 -t %d -uu -e 6 tcp_bw tcp_lat quit", host, j.Seconds)
	}
	measure := func(network string) (string, error) {
		if network != "outside" {
			_, out, err := j.ours(fmt.Sprintf(`srun -Qp %s -N2 --exclusive sh -c 'if [ $SLURMD_NODENAME = %s ]; then qperf; true; else %s; fi'`, network, server.Name, ask(server.Name)))
			return out, err
		}
		serving, stop := context.WithCancel(ctx)
		defer stop()
		cmd := server.Shell(serving, jobUser, jobUser, "/", "exec qperf")
		if err := cmd.Start(); err != nil {
			return "", err
		}
		// A node's firewall is open to users only while a job has its network.
		_, out, err := j.ours(`id=$(sbatch --parsable -p node -N2 --exclusive -o /dev/null --wrap 'srun touch open.$SLURM_JOB_ID; sleep 1d')
			until [ -e open.$id ]; do sleep 0.1; done; ` + ask(server.Address.String()) + `; scancel $id`)
		stop()
		// The server ends by a signal, its own or ours.
		if ended := cmd.Wait(); !errors.As(ended, new(*exec.ExitError)) && !errors.Is(ended, context.Canceled) {
			err = errors.Join(err, ended)
		}
		return out, err
	}
	rates, delays := map[string][]float64{}, map[string][]float64{}
	for range j.Rounds {
		for _, network := range []string{"outside", "node", "own"} {
			out, err := measure(network)
			if err != nil {
				return err
			}
			m := tcpFigures.FindStringSubmatch(out)
			if m == nil {
				return fmt.Errorf("qperf prints %q on the network %s", out, network)
			}
			rate, _ := strconv.ParseFloat(m[1], 64) // The pattern has only numbers.
			delay, _ := strconv.ParseFloat(m[2], 64)
			rates[network], delays[network] = append(rates[network], rate*8/1e9), append(delays[network], delay/1000)
		}
	}
	for _, n := range []struct{ name, note string }{{"node", "on the node's network"}, {"own", "on the job's own network, through WireGuard in user space"}} {
		const peer = "outside of a job"
		rate := Result{Name: "jobs/tcp/" + n.name, Value: median(rates[n.name]), Unit: "Gbit/s", Note: "qperf " + n.note}
		delay := Result{Name: "jobs/tcp-latency/" + n.name, Value: median(delays[n.name]), Unit: "µs", Note: rate.Note}
		for _, r := range []Result{rate.against(peer, median(rates["outside"]), higher), delay.against(peer, median(delays["outside"]), lower)} {
			if err := j.results.Encode(r); err != nil {
				return err
			}
		}
	}
	return nil
}
