package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/tools/netcluster"
	"github.com/runink/runink/tools/servers"
)

// rememberingPipeline keeps every key, and puts out only the rows that ask for it.
const rememberingPipeline = `@checkpoint(every=1s) @requires(cpu=0.5, memory=1Gi)
Scenario: Recovery

@source("nats://%[1]s/in", name=in, follow=true, on_error=fail) @secret("nats", as="auth") @contract("row.odcs.yaml")

@step("distinct", key=[key], within=24h)

@step("filter", where="wanted")

@sink("nats://%[1]s/out", name=out, on_error=fail) @secret("nats", as="auth")
`

const rememberedRow = `{apiVersion: v3.1.0, kind: DataContract, id: row, version: 1.0.0, status: active, schema: [{name: row,
  properties: [{name: key, logicalType: string, required: true}, {name: wanted, logicalType: boolean, required: true}]}]}`

// remember starts the pipeline, and returns the size of its state when that has all keys.
func (s *spreadBench) remember(ctx context.Context, js jetstream.JetStream, address, login string) (state int64, err error) {
	for i := 0; i < s.Keys && err == nil; i++ {
		_, err = js.PublishAsync("in", fmt.Appendf(nil, `{"key":"%084d","wanted":false}`, i), jetstream.WithStallWait(time.Minute))
	}
	secret := filepath.Join(s.Dir, "login")
	err = errors.Join(err, os.WriteFile(secret, []byte(login), 0o600), os.WriteFile(filepath.Join(s.Dir, "row.odcs.yaml"), []byte(rememberedRow), 0o600))
	_, err1 := s.c.CLI.Run(ctx, "herd", "egress", "allow", systemHerd, address)
	_, err2 := s.c.CLI.Run(ctx, "secret", "put", "--herd", systemHerd, "--file", secret, "nats")
	id, err3 := s.submit(ctx, "recovery", fmt.Sprintf(rememberingPipeline, address))
	if err := errors.Join(err, err1, err2, err3); err != nil {
		return 0, err
	}
	err = s.c.Until(ctx, "a checkpoint has all keys", func() error {
		run, err := s.state(ctx, id)
		if state = run.GetStream().GetStateBytes(); err == nil && run.Counts["in"].GetIn() < int64(s.Keys) {
			err = fmt.Errorf("the run is %v", run)
		}
		return err
	})
	return state, err
}

// recovery kills the slice that has the state, and waits for a new row at the sink.
func (s *spreadBench) recovery(ctx context.Context, o servers.Owner) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	server := servers.StartNATS(o, servers.NATSOptions{})
	address, stop, err := throttle(server.Address, netcluster.Operator+":0", 10e9)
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
	state, err := s.remember(ctx, js, address, server.User+":"+server.Password)
	var took []float64
	for round := 0; round < s.Rounds && err == nil; round++ {
		began, killed := time.Now(), 0
		for i := 0; i < len(s.c.Nodes) && killed == 0 && err == nil; i++ {
			killed, err = s.c.Nodes[i].KillSlice("[^p]*") // all but the publisher
		}
		if err != nil || killed == 0 {
			return errors.Join(errors.New("no slice was killed"), err)
		}
		if _, err = js.Publish(ctx, "in", fmt.Appendf(nil, `{"key":"round %d","wanted":true}`, round)); err == nil {
			_, err = out.NextMsgWithContext(ctx)
		}
		took = append(took, time.Since(began).Seconds())
		fmt.Fprintf(os.Stderr, "   recovery round %d: %.2f s\n", round+1, took[round])
	}
	if err != nil {
		return err
	}
	note := fmt.Sprintf("from killing a slice with %d MB in its checkpoint until a new row is published once", state/1e6)
	return s.results.Encode(Result{Name: "spread/recovery", Value: median(took), Unit: "s", Note: note})
}
