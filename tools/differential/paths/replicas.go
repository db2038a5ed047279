package paths

import (
	"context"
	"strings"

	"github.com/runink/runink/tools/wait"
)

// replicated is like captured, for a copy in a table of another system.
var replicated = &route{
	name: "replication", tier: long, streaming: true,
	reads:  func(s *store) bool { return s == postgres || s == mysql },
	writes: func(s *store) bool { return s == postgres || s == iceberg },
	run: func(e *env, j job) error {
		if err := e.postgres().dropSlots(e); err != nil {
			return err
		}
		first, second := j.input.cut(ordinaryValues)
		source, err := j.source.write(e, first)
		if err != nil {
			return err
		}
		sink, err := j.sink.sink(e, j.want.Type)
		if err != nil {
			return err
		}
		dsl := "@checkpoint(every=10ms)\n" + pipeline(sourceBlock("t", source+", follow=true"), upserting(sink))
		if err := e.runUntil(dsl, len(first.Rows)); err != nil {
			return err
		}
		insert := e.postgres().insert
		if j.source == mysql {
			insert = e.mysql().insert
		}
		if err := insert(e, second); err != nil {
			return err
		}
		return e.runUntil(dsl, len(j.input.Rows))
	},
}

// replicas returns the copies of a column from each database to each table.
func replicas(c column) (cases []testCase) {
	for _, source := range filter(stores, replicated.reads) {
		for _, sink := range filter(stores, replicated.writes) {
			cases = append(cases, path{c, source, sink, replicated, copyProbe})
		}
	}
	return cases
}

func (db *postgresServer) dropSlots(e *env) error {
	ctx, cancel := context.WithTimeout(e.t.Context(), runTimeout)
	defer cancel()
	return wait.Until(ctx, "the previous run to release its slot", func() error { return db.exec(e, dropReplication) })
}

func upserting(sink string) string {
	return strings.TrimSuffix(sink, ")") + ", mode=upsert, key=id, operation=op)"
}
