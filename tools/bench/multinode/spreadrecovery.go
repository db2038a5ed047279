package multinode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// distinctPipeline keeps every key in its state, and outputs only the rows whose "wanted" column is true.
const distinctPipeline = `@checkpoint(every=1s) @requires(cpu=0.5, memory=1Gi)
Scenario: Recovery

@source("nats://%[1]s/in", tls=false, name=in, follow=true, on_error=fail) @secret("nats", as="auth") @contract("row.odcs.yaml")

@step("distinct", key=[key], within=24h)

@step("filter", where="wanted")

@sink("nats://%[1]s/out", tls=false, name=out, on_error=fail) @secret("nats", as="auth")
`

const distinctContract = `{apiVersion: v3.1.0, kind: DataContract, id: row, version: 1.0.0, status: active, schema: [{name: row,
  properties: [{name: key, logicalType: string, required: true}, {name: wanted, logicalType: boolean, required: true}]}]}`

// buildState starts distinctPipeline, waits until a checkpoint contains all keys, and returns the size of the state
// in bytes.
func (s *spreadBench) buildState(ctx context.Context, js jetstream.JetStream, address, login string) (state int64, err error) {
	for i := 0; i < s.Keys && err == nil; i++ {
		_, err = js.PublishAsync("in", fmt.Appendf(nil, `{"key":"%084d","wanted":false}`, i), jetstream.WithStallWait(time.Minute))
	}
	secret := filepath.Join(s.Dir, "login")
	err = errors.Join(err, os.WriteFile(secret, []byte(login), 0o600), os.WriteFile(filepath.Join(s.Dir, "row.odcs.yaml"), []byte(distinctContract), 0o600))
	_, err1 := s.c.CLI.Run(ctx, "herd", "egress", "allow", measure.Herd, address)
	_, err2 := s.c.CLI.Run(ctx, "secret", "put", "--herd", measure.Herd, "--file", secret, "nats")
	id, err3 := s.submit(ctx, "recovery", fmt.Sprintf(distinctPipeline, address))
	if err := errors.Join(err, err1, err2, err3); err != nil {
		return 0, err
	}
	err = wait.Until(ctx, "a checkpoint that contains all keys", func() error {
		run, err := s.getRun(ctx, id)
		state = run.GetStream().GetStateBytes()
		if err == nil && run.Counts["in"].GetIn() < int64(s.Keys) {
			err = fmt.Errorf("run status: %v", run)
		}
		return err
	})
	if err != nil {
		return state, fmt.Errorf("%w\n%s", err, s.c.Logs())
	}
	return state, nil
}

// measureRecovery kills the slice that holds the state, and measures the time until a new row reaches the sink.
func (s *spreadBench) measureRecovery(ctx context.Context, o servers.Owner) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	server := servers.StartNATS(o, servers.NATSOptions{})
	address, stop, err := throttle(server.Address, namespaces.Operator+":0", 10e9)
	if err != nil {
		return err
	}
	o.Cleanup(stop)
	client, err := nats.Connect(server.Address, nats.UserInfo(server.User, server.Password))
	if err != nil {
		return err
	}
	defer client.Close()
	js, err := jetstream.New(client)
	for _, name := range []string{"in", "out"} {
		if err == nil {
			_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
		}
	}
	out, subErr := client.SubscribeSync("out")
	if err := errors.Join(err, subErr); err != nil {
		return err
	}
	state, err := s.buildState(ctx, js, address, server.User+":"+server.Password)
	var durations []float64
	for round := 0; round < s.Rounds && err == nil; round++ {
		began, killed := time.Now(), 0
		for i := 0; i < len(s.c.Nodes) && killed == 0 && err == nil; i++ {
			killed, err = s.c.Nodes[i].KillSlice("[^p]*") // every slice except the publisher
		}
		if err != nil || killed == 0 {
			return errors.Join(errors.New("no slice was killed"), err)
		}
		if _, err = js.Publish(ctx, "in", fmt.Appendf(nil, `{"key":"round %d","wanted":true}`, round)); err == nil {
			_, err = out.NextMsgWithContext(ctx)
		}
		durations = append(durations, time.Since(began).Seconds())
		fmt.Fprintf(os.Stderr, "   recovery round %d: %.2f s\n", round+1, durations[round])
	}
	if err != nil {
		return err
	}
	note := fmt.Sprintf("from killing a slice with a %d MB checkpoint until a new row is published exactly once", state/1e6)
	return s.results.Encode(measure.Result{Name: "spread/recovery", Value: measure.Median(durations), Unit: "s", Note: note})
}
