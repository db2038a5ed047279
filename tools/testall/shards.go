package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// sharded is a package with many tests that run one after the other and mostly wait. Alone it would take longer than all
// other packages together.
const sharded = modulePath + "/controlplane/apiserver"

// shards match each name of a test exactly once.
var shards = []string{"^Test[A-H]", "^TestR", "^(Test[^A-HR]|[^T])"}

// testInShards is test with one process for each shard, beside the other packages. patterns include the sharded package.
func (s suite) testInShards(ctx context.Context, t *tally, patterns ...string) error {
	out, err := command(ctx, s.dir, "go", append([]string{"list"}, patterns...)...).Output()
	if err != nil {
		return fmt.Errorf("go list %s: %w", strings.Join(patterns, " "), err)
	}
	others := slices.DeleteFunc(strings.Fields(string(out)), func(pkg string) bool { return pkg == sharded })
	// The go commands would each compile what the cache lacks.
	if out, err := s.command(ctx, append(slices.Clone(s.flags), "-run=^$", sharded)...).CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests of %s: %w\n%s", sharded, err, out)
	}
	var g errgroup.Group
	g.Go(func() error { return s.test(ctx, t, others...) })
	for _, names := range shards {
		shard := s
		shard.flags = append(slices.Clone(s.flags), "-run="+names)
		g.Go(func() error { return shard.test(ctx, t, sharded) })
	}
	return g.Wait()
}
