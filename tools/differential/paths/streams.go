package paths

import (
	"slices"
	"sync"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
)

// checkpointed reads each half of the input in its own run, so the second run needs the first one's state.
var checkpointed = &route{
	name: "checkpoint", streaming: true, reads: isParquet, writes: isParquet,
	run: func(e *env, j job) error {
		first, second := j.input.cut(len(j.input.Rows) / 2)
		if err := e.writeParquet("in1.parquet", first); err != nil {
			return err
		}
		return j.runTwice(e, `"file://in*.parquet"`, len(first.Rows), func() error { return e.writeParquet("in2.parquet", second) })
	},
}

// captured takes the ordinary values from PostgreSQL's snapshot, and the edge values from its log.
var captured = &route{
	name: "change capture", tier: long, streaming: true, writes: isParquet, limits: parquet,
	reads: func(s *store) bool { return s == postgres },
	run: func(e *env, j job) error {
		db := e.postgres()
		if err := db.dropSlots(e); err != nil {
			return err
		}
		first, second := j.input.cut(ordinaryValues)
		arguments, err := db.write(e, first)
		if err != nil {
			return err
		}
		return j.runTwice(e, arguments, len(first.Rows), func() error { return db.insert(e, second) })
	},
}

const dropReplication = `DO $$ DECLARE p name; BEGIN
	PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots;
	FOR p IN SELECT pubname FROM pg_publication LOOP EXECUTE format('DROP PUBLICATION %I', p); END LOOP;
END $$`

func (t table) cut(rows int) (first, second table) {
	return table{t.Type, t.Rows[:rows]}, table{t.Type, t.Rows[rows:]}
}

// runTwice stops a stream after its first rows, adds the rest, and resumes it.
func (j job) runTwice(e *env, source string, firstRows int, addRest func() error) error {
	blocks := slices.Concat([]string{sourceBlock("t", source+", follow=true")}, j.steps, []string{fileSink("changes.parquet")})
	dsl := "@checkpoint(every=10ms)\n" + pipeline(blocks...)
	if err := e.runUntil(dsl, firstRows); err != nil {
		return err
	}
	if err := addRest(); err != nil {
		return err
	}
	if err := e.runUntil(dsl, len(j.input.Rows)); err != nil {
		return err
	}
	if _, err := e.db.Query(applyChanges + parquetOptions(j.want.Type)); err != nil {
		return faultf(unreadable, "%v", err)
	}
	return nil
}

// applyChanges keeps the last version of each row. A result that only grows has no column op.
const applyChanges = `COPY (
	SELECT id, v
	FROM (FROM read_parquet('changes*.parquet', filename = true, file_row_number = true) UNION ALL BY NAME SELECT '' AS op WHERE false)
	QUALIFY row_number() OVER (PARTITION BY id ORDER BY filename DESC, file_row_number DESC) = 1 AND op IS DISTINCT FROM 'delete'
) TO 'out.parquet'`

// runUntil runs a stream until its source t has read the given number of rows in all runs, or has rejected one.
func (e *env) runUntil(dsl string, rows int) error {
	stopped := make(chan struct{})
	stop := sync.OnceFunc(func() { close(stopped) })
	committed := func(c *checkpoint.Stream) {
		if count := c.Counts["t"]; count.Out >= int64(rows) || len(count.Rejected) > 0 {
			stop()
		}
	}
	return e.run(dsl, local.Options{Stream: local.StreamOptions{State: e.path("state"), Stop: stopped, Committed: committed, TimeScale: 0.01}})
}
