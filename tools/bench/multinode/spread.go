package multinode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// SpreadCommand is the subcommand that runs the part of the spread group that needs its own namespaces.
const SpreadCommand = "spread-in-namespaces"

type spreadBench struct {
	Dir, Root    string
	Rounds, Keys int

	c       *namespaces.Cluster
	results *json.Encoder
}

// Spread measures the recovery of a stream on a three-node cluster.
func Spread(ctx context.Context, b *measure.Bench) error {
	s := spreadBench{Dir: filepath.Join(b.Dir, "spread"), Root: b.Root, Rounds: b.NumRounds(5, 1), Keys: measure.Pick(b, 1_000_000, 10_000)}
	if err := os.Mkdir(s.Dir, 0o755); err != nil {
		return err
	}
	return b.RunInNamespaces(ctx, SpreadCommand, s, "TMPDIR="+s.Dir)
}

// SpreadInNamespaces implements SpreadCommand. It prints each result to out as JSON.
func SpreadInNamespaces(ctx context.Context, arg string, out io.Writer) error {
	s := &spreadBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), s), namespaces.Enter()); err != nil {
		return err
	}
	return servers.Run(os.Stderr, func(o servers.Owner) (err error) {
		program := namespaces.Program(filepath.Join(s.Root, "bin", "runink"))
		if s.c, err = namespaces.New(ctx, namespaces.Config{Dir: o.TempDir(), Program: program, Nodes: 3, Disk: namespaces.InDir}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.c.Close()) }()
		_, err = s.c.CLI.Run(ctx, "herd", "put", measure.Herd)
		for _, n := range s.c.Nodes {
			n.Jobs = true // Enabling jobs gives the node a tunnel.
			err = errors.Join(err, n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent))
		}
		if err := errors.Join(err, s.c.Ready(ctx)); err != nil {
			return fmt.Errorf("%w\n%s", err, s.c.Logs())
		}
		return s.measureRecovery(ctx, o)
	})
}

// submit submits a pipeline and returns the run ID.
func (s *spreadBench) submit(ctx context.Context, name, dsl string) (string, error) {
	file := filepath.Join(s.Dir, name+".dsl")
	if err := os.WriteFile(file, []byte(dsl), 0o600); err != nil {
		return "", err
	}
	if _, err := s.c.CLI.Run(ctx, "run", file, "--herd", measure.Herd, "--id-file", file+".id"); err != nil {
		return "", err
	}
	id, err := os.ReadFile(file + ".id")
	return strings.TrimSpace(string(id)), err
}

func (s *spreadBench) getRun(ctx context.Context, id string) (*v1.Run, error) {
	run := &v1.Run{}
	out, err := s.c.CLI.Run(ctx, "ps", id, "-o", "json")
	if err != nil {
		return nil, err
	}
	return run, protojson.Unmarshal([]byte(out), run)
}
