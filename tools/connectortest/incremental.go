package connectortest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// Database describes a SQL server under test and its connector.
type Database struct {
	Connector func(sqldb.Limits) connector.Continuer
	// Endpoint returns a source that reads table t incrementally by the given cursor column.
	Endpoint func(cursorColumn string) connector.Endpoint
	// Connect opens a new connection and returns a function that executes a statement on it. The name t must resolve
	// to the table that Endpoint reads.
	Connect func(*testing.T) func(statement string) error
	// Serial is the server's type for an auto-increment column.
	Serial string
}

// IncrementalReads checks that incremental reads by a cursor column either return each row exactly once, regardless of when
// the row is committed, or fail with an error.
func IncrementalReads(t *testing.T, d Database) {
	for name, test := range map[string]func(*cursorTest){
		"late commit": lateCommit, "equal times": equalTimes, "equal times without a key": equalTimesWithoutKey,
		"concurrent writers": concurrentWriters, "open writer": openWriter, "too late": tooLate, "position without a note": positionWithoutNote,
		"recreated table": recreatedTable, "table with another date": tableWithAnotherDate, "null cursor": nullCursor,
	} {
		t.Run(name, func(t *testing.T) {
			r := &cursorTest{T: t, Database: d, limits: sqldb.DefaultLimits(), cursorColumn: "id"}
			r.exec = r.session()
			r.createTable()
			test(r)
		})
	}
}

// cursorTest simulates successive runs of one pipeline.
type cursorTest struct {
	*testing.T
	Database
	limits       sqldb.Limits
	cursorColumn string
	position     connector.Position
	exec         func(statements ...string)
}

func (r *cursorTest) createTable() {
	r.exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (id "+r.Serial+" PRIMARY KEY, changed timestamp(0) NULL, state int)")
}

func (r *cursorTest) session() func(statements ...string) {
	exec := r.Connect(r.T)
	return func(statements ...string) {
		r.Helper()
		for _, s := range statements {
			if err := exec(s); err != nil {
				r.Fatalf("%s: %v", s, err)
			}
		}
	}
}

// nextRun performs one run and returns the sorted IDs that it read. The statements in during are executed after the run
// lists its splits and before it reads them.
func (r *cursorTest) nextRun(during ...string) []int {
	r.Helper()
	return IDs(r.T, Continue(r.T, r.Connector(r.limits), r.Endpoint(r.cursorColumn), &r.position, func() { r.exec(during...) }))
}

// IDs returns the sorted values of the first column of a CSV text. The column must be named id.
func IDs(t *testing.T, text string) (ids []int) {
	t.Helper()
	for line := range strings.Lines(text) {
		first, _, _ := strings.Cut(strings.TrimSpace(line), ",")
		if id, err := strconv.Atoi(first); err == nil {
			ids = append(ids, id)
		} else if first != "id" {
			t.Fatalf("unexpected line %q", line)
		}
	}
	slices.Sort(ids)
	return ids
}

func (r *cursorTest) want(got []int, want ...int) {
	r.Helper()
	if !slices.Equal(got, want) {
		r.Errorf("the run read %v, want %v", got, want)
	}
}

func (r *cursorTest) wantError(want string) {
	r.Helper()
	if _, _, err := r.Connector(r.limits).Continue(r.Context(), r.Endpoint(r.cursorColumn), r.position); err == nil || !strings.Contains(err.Error(), want) {
		r.Errorf("got error %v, want %q", err, want)
	}
}

// insert returns an INSERT statement for rows that all have the same timestamp.
func insert(ids ...int) string {
	values := make([]string, len(ids))
	for i, id := range ids {
		values[i] = fmt.Sprintf("(%d, '2024-05-31 08:15:00', 0)", id)
	}
	return "INSERT INTO t VALUES " + strings.Join(values, ", ")
}

func lateCommit(r *cursorTest) {
	slow := r.session()
	slow("BEGIN", insert(1, 3))
	r.exec(insert(2, 5))
	r.want(r.nextRun(), 2, 5)
	r.want(r.nextRun())
	slow("COMMIT")
	r.exec("UPDATE t SET state = 1 WHERE id = 2", "DELETE FROM t WHERE id = 5", insert(7))
	r.want(r.nextRun(insert(4, 6)), 1, 3, 7)
	r.want(r.nextRun(), 4, 6)
	r.want(r.nextRun())
}

func equalTimes(r *cursorTest) {
	r.cursorColumn = "changed"
	r.exec(insert(1))
	r.want(r.nextRun(insert(2)), 1)
	r.want(r.nextRun(), 2)
	r.exec("UPDATE t SET changed = '2024-05-31 08:15:01' WHERE id = 1", insert(3)) // the first timestamp has two rows again
	r.want(r.nextRun(), 1, 3)
	r.want(r.nextRun())
}

func equalTimesWithoutKey(r *cursorTest) {
	r.cursorColumn = "changed"
	r.exec("DROP TABLE t", "CREATE TABLE t (id int, changed timestamp(0) NULL, state int)", insert(1, 1))
	r.want(r.nextRun(insert(2)), 1, 1)
	r.exec(insert(1))
	r.want(r.nextRun(), 1, 2)
	r.exec("UPDATE t SET state = 1")
	r.want(r.nextRun())
}

func concurrentWriters(r *cursorTest) {
	const writers, rowsPerWriter = 4, 40
	r.limits.Window = (writers-1)*rowsPerWriter + 1 // the floor advances, but cannot pass a stalled writer
	var g errgroup.Group
	for w := range writers {
		exec := r.Connect(r.T)
		g.Go(func() error {
			for i := range rowsPerWriter {
				for _, s := range []string{"BEGIN", "INSERT INTO t (state) VALUES (0)", "COMMIT"} {
					if err := exec(s); err != nil {
						return err
					}
					time.Sleep(time.Duration((i*7+w*3)%10) * 2 * time.Millisecond) // make commits complete out of order
				}
			}
			return nil
		})
	}
	ended := make(chan error, 1)
	go func() { ended <- g.Wait() }()
	var got, all []int
	for len(ended) == 0 {
		got = append(got, r.nextRun()...)
	}
	if err := <-ended; err != nil {
		r.Fatal(err)
	}
	got = append(got, r.nextRun()...)
	for i := range writers * rowsPerWriter {
		all = append(all, i+1)
	}
	slices.Sort(got)
	r.want(got, all...)
}

// openWriter checks that the cursor does not advance past an uncommitted row, even if a run reads more rows than its
// window can track.
func openWriter(r *cursorTest) {
	r.limits = sqldb.Limits{Window: 4, Timeout: 50 * time.Millisecond}
	slow := r.session()
	slow("BEGIN", insert(1))
	r.exec(insert(2, 3, 4, 5, 6, 7))
	r.wantError("did not finish")
	slow("COMMIT")
	r.want(r.nextRun(), 1, 2, 3, 4, 5, 6, 7)
	r.exec(insert(9))
	r.want(r.nextRun(), 9)
	r.exec(insert(8, 10, 11, 12, 13, 14))
	r.want(r.nextRun(), 8, 10, 11, 12, 13, 14)
	r.want(r.nextRun())
}

func tooLate(r *cursorTest) {
	r.limits.Window = 4
	r.exec(insert(2, 3, 4, 5, 6, 7))
	r.want(r.nextRun(), 2, 3, 4, 5, 6, 7)
	r.exec(insert(1))
	r.wantError("1 rows have appeared")
}

// recreatedTable applies one position to several successors of its table.
func recreatedTable(r *cursorTest) {
	r.exec(insert(1, 2, 3))
	r.want(r.nextRun(), 1, 2, 3)
	saved := r.position
	const otherTime, otherRows = "UPDATE t SET changed = '2025-01-01'", "UPDATE t SET changed = '2025-01-01', state = 7"
	r.exec(insert(4), otherRows) // still the same table
	r.want(r.nextRun(), 4)
	time.Sleep(time.Second) // MySQL records when a table was created in whole seconds.
	for _, c := range []struct {
		statements []string
		refused    bool
	}{
		{[]string{insert(1, 2, 3, 4)}, false},
		{[]string{insert(4), otherRows}, false},
		{[]string{insert(1, 2, 3, 4), otherTime}, false},
		{[]string{insert(1, 2, 4), otherTime}, false},
		{[]string{insert(1, 2, 3, 4), otherRows + " WHERE id > 1"}, false},
		{[]string{insert(1, 2, 3, 4), "ALTER TABLE t ADD added int"}, false},
		{[]string{insert(1, 2, 3, 4), otherRows}, true},
		{[]string{insert(1, 2, 3), otherRows}, true},
		{[]string{insert(1), otherRows}, true},
	} {
		r.Log(c.statements)
		r.createTable()
		r.exec(c.statements...)
		if r.position = saved; c.refused {
			r.wantError("was recreated with other rows")
		} else {
			r.want(r.nextRun(), 4)
		}
	}
}

// tableWithAnotherDate applies the position of a table or database to one whose name differs only in a date.
func tableWithAnotherDate(r *cursorTest) {
	r.exec(insert(1, 2))
	r.want(r.nextRun(), 1, 2)
	saved := r.position
	saved.Note = strings.Replace(saved.Note, `"origin":"`, `"origin":"20250301_`, 1)
	r.exec(insert(3))
	r.position = saved
	r.want(r.nextRun(), 3)
	r.exec("UPDATE t SET state = 7")
	r.position = saved
	r.wantError("is not a copy of 20250301_")
}

func nullCursor(r *cursorTest) {
	r.cursorColumn = "changed"
	r.exec(insert(1, 2), "UPDATE t SET changed = NULL WHERE id = 2")
	r.wantError("1 rows of table")
}

// positionWithoutNote resumes from a position written by an older release, which stored only the cursor column's
// maximum value and no Note.
func positionWithoutNote(r *cursorTest) {
	r.exec(insert(1, 3, 5))
	r.position.At = "3"
	r.want(r.nextRun(), 5)
	r.exec(insert(2))
	r.want(r.nextRun(), 2)
	old := connector.Split{Version: `{"after":"1","up_to":"3"}`}
	r.want(IDs(r.T, read(r.T, r.Connector(r.limits), r.Endpoint("id"), []connector.Split{old})), 2, 3)
}

// LaggingReplica checks that a run misses no rows when it connects to a lagging replica. The table at the endpoint
// ahead must have IDs 1 to 3. The table at the endpoint behind must have only ID 1 until catchUp returns.
func LaggingReplica(t *testing.T, newConnector func(sqldb.Limits) connector.Continuer, ahead, behind connector.Endpoint, catchUp func()) {
	shortTimeout := newConnector(sqldb.Limits{Window: 100, Timeout: 50 * time.Millisecond})
	splits, next, err := shortTimeout.Continue(t.Context(), ahead, connector.Position{})
	if err != nil || len(splits) != 1 {
		t.Fatalf("Continue on the up-to-date server = %+v, %v; want one split", splits, err)
	}
	var text strings.Builder
	if err := shortTimeout.Read(t.Context(), behind, splits[0], &text); err == nil || !strings.Contains(err.Error(), "still missing rows") || text.Len() > 0 {
		t.Errorf("Read from the lagging replica = %q, %v; want no rows and a \"still missing rows\" error", &text, err)
	}
	if replicaSplits, replicaPosition, err := shortTimeout.Continue(t.Context(), behind, next); err != nil || len(replicaSplits) > 0 || replicaPosition != next {
		t.Errorf("Continue on the lagging replica = %d splits, position %q, %v; want no splits and an unchanged position", len(replicaSplits), replicaPosition.At, err)
	}
	ended := make(chan error)
	go func() { ended <- newConnector(sqldb.DefaultLimits()).Read(t.Context(), behind, splits[0], &text) }()
	catchUp()
	if err := <-ended; err != nil || !slices.Equal(IDs(t, text.String()), []int{1, 2, 3}) {
		t.Errorf("Read after the replica caught up = %q, %v; want IDs 1 to 3", &text, err)
	}
}
