// Shop is `make example-shop`, and the program bin/example-shop.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/exampleshop"
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
)

func main() { demo.Main(run) }

// run runs examples/shop on this machine and on a cluster.
func run(ctx context.Context, args []string) error {
	return demo.Show(ctx, demo.Shop, args, func(ctx context.Context, s *demo.Session, owner servers.Owner) error {
		return session{s}.run(ctx, owner)
	})
}

type session struct{ *demo.Session }

func (s session) run(ctx context.Context, owner servers.Owner) error {
	world, err := exampleshop.Start(ctx, owner, qemu.HostName)
	if err != nil {
		return err
	}
	s.Say("S3, PostgreSQL and Kafka run on this machine, and have the data of a shop")
	here, err := s.here(ctx, world)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(here, exampleshop.Expected()) {
		return errors.New("the pipeline has made other rows than its data has")
	}
	if s.Nodes > 0 {
		c, err := s.Boot(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		there, err := s.there(ctx, world, c)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, c.Describe(20))
		}
		if !reflect.DeepEqual(here, there) {
			return errors.New("the cluster has made other rows than this machine")
		}
		s.Say("the cluster has made the same rows as this machine: %d messages and %d rows of the report", len(there.Large), len(there.Report))
	}
	s.Stay(ctx)
	return nil
}

// here runs the pipeline on this machine.
func (s session) here(ctx context.Context, world *exampleshop.Shop) (r exampleshop.Result, err error) {
	fmt.Fprintln(s.Out, "\nThe pipeline runs on this machine. These variables say where its servers are:")
	if err := s.Source("here", world.Here()); err != nil {
		return r, err
	}
	if err := s.Type(ctx, "", "run", "--local", s.Example); err != nil {
		return r, err
	}
	if err := s.show(ctx); err != nil {
		return r, err
	}
	return world.Result(ctx)
}

// there runs the pipeline on the cluster.
func (s session) there(ctx context.Context, world *exampleshop.Shop, c *harness.Cluster) (r exampleshop.Result, err error) {
	hosts, variables, err := world.Offer(c.Offer)
	if err != nil {
		return r, err
	}
	fmt.Fprintln(s.Out, "\nThe same pipeline runs on the cluster. Its herd needs the right to connect to the servers, and their credentials:")
	if err := s.Source("cluster", []string{"RUNINK_CONFIG=" + s.CLI.Config}); err != nil {
		return r, err
	}
	for _, c := range world.Prepare(hosts) {
		if err := s.Type(ctx, c.Input, c.Args...); err != nil {
			return r, err
		}
	}
	fmt.Fprintf(s.Out, "\nThe machines know this one as %q:\n", qemu.HostName)
	if err := s.Source("there", variables); err != nil {
		return r, err
	}
	id := filepath.Join(s.Dir, "run-id")
	if err := s.Type(ctx, "", "run", s.Example, "--wait", "--id-file", id); err != nil {
		return r, err
	}
	b, err := os.ReadFile(id)
	if err != nil {
		return r, err
	}
	for _, command := range []string{"ps", "netpol explain", "lineage"} {
		if err := s.Type(ctx, "", append(strings.Fields(command), strings.TrimSpace(string(b)))...); err != nil {
			return r, err
		}
	}
	fmt.Fprintln(s.Out, "\nWhat it has made, seen from this machine:")
	if err := s.Source("here", world.Here()); err != nil {
		return r, err
	}
	if err := s.show(ctx); err != nil {
		return r, err
	}
	return world.Result(ctx)
}

// show shows the first rows at both ends.
func (s session) show(ctx context.Context) error {
	for _, uri := range []string{"s3://shop/reports/sales.parquet", "kafka:///large-orders"} {
		if err := s.Type(ctx, "", "show", "-n", "5", uri); err != nil {
			return err
		}
	}
	return nil
}
