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

// Database is a server of SQL with its connector.
type Database struct {
	Connector func(sqldb.Limits) connector.Continuer
	// Endpoint returns a source that reads the table t, and goes on by a column.
	Endpoint func(growing string) connector.Endpoint
	// Connect returns a function that runs a statement on a connection of its own, where t is that table.
	Connect func(*testing.T) func(statement string) error
	// Serial is the type of a column whose numbers the server draws.
	Serial string
}

// Growing fails unless runs that go on by a column read each row once, whenever it is committed, or end with an error.
func Growing(t *testing.T, d Database) {
	for name, test := range map[string]func(*runs){
		"late commit": lateCommit, "equal times": equalTimes, "equal times without a key": equalTimesWithoutKey,
		"concurrent writers": concurrentWriters, "open writer": openWriter, "too late": tooLate, "no note": noNote,
	} {
		t.Run(name, func(t *testing.T) {
			r := &runs{T: t, Database: d, limits: sqldb.Usual(), growing: "id"}
			r.exec = r.session()
			r.exec("DROP TABLE IF EXISTS t", "CREATE TABLE t (id "+d.Serial+" PRIMARY KEY, changed timestamp(0) NULL, state int)")
			test(r)
		})
	}
}

// runs are those of one pipeline.
type runs struct {
	*testing.T
	Database
	limits   sqldb.Limits
	growing  string
	position connector.Position
	exec     func(statements ...string)
}

func (r *runs) session() func(statements ...string) {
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

// next returns the sorted ids that the next run reads. The statements run between its listing and its reading.
func (r *runs) next(during ...string) []int {
	r.Helper()
	return IDs(r.T, Continue(r.T, r.Connector(r.limits), r.Endpoint(r.growing), &r.position, func() { r.exec(during...) }))
}

// IDs returns the sorted numbers of the first column of CSV, which is named id.
func IDs(t *testing.T, text string) (ids []int) {
	t.Helper()
	for line := range strings.Lines(text) {
		first, _, _ := strings.Cut(strings.TrimSpace(line), ",")
		if id, err := strconv.Atoi(first); err == nil {
			ids = append(ids, id)
		} else if first != "id" {
			t.Fatalf("a line is %q", line)
		}
	}
	slices.Sort(ids)
	return ids
}

func (r *runs) want(got []int, want ...int) {
	r.Helper()
	if !slices.Equal(got, want) {
		r.Errorf("the run reads %v, want %v", got, want)
	}
}

func (r *runs) fails(want string) {
	r.Helper()
	if _, _, err := r.Connector(r.limits).Continue(r.Context(), r.Endpoint(r.growing), r.position); err == nil || !strings.Contains(err.Error(), want) {
		r.Errorf("the run ends with %v, want %q", err, want)
	}
}

// insert returns the statement for rows with one time.
func insert(ids ...int) string {
	values := make([]string, len(ids))
	for i, id := range ids {
		values[i] = fmt.Sprintf("(%d, '2024-05-31 08:15:00', 0)", id)
	}
	return "INSERT INTO t VALUES " + strings.Join(values, ", ")
}

func lateCommit(r *runs) {
	slow := r.session()
	slow("BEGIN", insert(1, 3))
	r.exec(insert(2, 5))
	r.want(r.next(), 2, 5)
	r.want(r.next())
	slow("COMMIT")
	r.exec("UPDATE t SET state = 1 WHERE id = 2", "DELETE FROM t WHERE id = 5", insert(7))
	r.want(r.next(insert(4, 6)), 1, 3, 7)
	r.want(r.next(), 4, 6)
	r.want(r.next())
}

func equalTimes(r *runs) {
	r.growing = "changed"
	r.exec(insert(1))
	r.want(r.next(insert(2)), 1)
	r.want(r.next(), 2)
	r.exec("UPDATE t SET changed = '2024-05-31 08:15:01' WHERE id = 1", insert(3)) // the first second has two rows again
	r.want(r.next(), 1, 3)
	r.want(r.next())
}

func equalTimesWithoutKey(r *runs) {
	r.growing = "changed"
	r.exec("DROP TABLE t", "CREATE TABLE t (id int, changed timestamp(0) NULL, state int)", insert(1, 1))
	r.want(r.next(insert(2)), 1, 1)
	r.exec(insert(1))
	r.want(r.next(), 1, 2)
	r.exec("UPDATE t SET state = 1")
	r.want(r.next())
}

func concurrentWriters(r *runs) {
	const writers, each = 4, 40
	r.limits.Window = (writers-1)*each + 1 // the floor moves, but cannot pass a writer that stalls
	var g errgroup.Group
	for w := range writers {
		exec := r.Connect(r.T)
		g.Go(func() error {
			for i := range each {
				for _, s := range []string{"BEGIN", "INSERT INTO t (state) VALUES (0)", "COMMIT"} {
					if err := exec(s); err != nil {
						return err
					}
					time.Sleep(time.Duration((i*7+w*3)%10) * 2 * time.Millisecond) // commits overtake each other
				}
			}
			return nil
		})
	}
	ended := make(chan error, 1)
	go func() { ended <- g.Wait() }()
	var got, all []int
	for len(ended) == 0 {
		got = append(got, r.next()...)
	}
	if err := <-ended; err != nil {
		r.Fatal(err)
	}
	got = append(got, r.next()...)
	for i := range writers * each {
		all = append(all, i+1)
	}
	slices.Sort(got)
	r.want(got, all...)
}

// A run with more rows than it can mark does not pass a row that is not committed yet.
func openWriter(r *runs) {
	r.limits = sqldb.Limits{Window: 4, Patience: 50 * time.Millisecond}
	slow := r.session()
	slow("BEGIN", insert(1))
	r.exec(insert(2, 3, 4, 5, 6, 7))
	r.fails("has not ended")
	slow("COMMIT")
	r.want(r.next(), 1, 2, 3, 4, 5, 6, 7)
	r.exec(insert(9))
	r.want(r.next(), 9)
	r.exec(insert(8, 10, 11, 12, 13, 14))
	r.want(r.next(), 8, 10, 11, 12, 13, 14)
	r.want(r.next())
}

func tooLate(r *runs) {
	r.limits.Window = 4
	r.exec(insert(2, 3, 4, 5, 6, 7))
	r.want(r.next(), 2, 3, 4, 5, 6, 7)
	r.exec(insert(1))
	r.fails("1 rows have appeared")
}

// Releases that keep no notes have stored the greatest value alone.
func noNote(r *runs) {
	r.exec(insert(1, 3, 5))
	r.position.At = "3"
	r.want(r.next(), 5)
	r.exec(insert(2))
	r.want(r.next(), 2)
	old := connector.Split{Version: `{"after":"1","up_to":"3"}`}
	r.want(IDs(r.T, read(r.T, r.Connector(r.limits), r.Endpoint("id"), []connector.Split{old})), 2, 3)
}

// Lagging fails unless a run that reaches a replica without its newest rows misses none. The table of ahead has the ids 1 to
// 3, and that of behind only the id 1 until catchUp has returned.
func Lagging(t *testing.T, c func(sqldb.Limits) connector.Continuer, ahead, behind connector.Endpoint, catchUp func()) {
	hasty := c(sqldb.Limits{Window: 100, Patience: 50 * time.Millisecond})
	splits, next, err := hasty.Continue(t.Context(), ahead, connector.Position{})
	if err != nil || len(splits) != 1 {
		t.Fatalf("%+v, %v", splits, err)
	}
	var text strings.Builder
	if err := hasty.Read(t.Context(), behind, splits[0], &text); err == nil || !strings.Contains(err.Error(), "still lacks rows") || text.Len() > 0 {
		t.Errorf("the replica gives %q, %v", &text, err)
	}
	if none, same, err := hasty.Continue(t.Context(), behind, next); err != nil || len(none) > 0 || same != next {
		t.Errorf("a run that begins at the replica has %d splits and ends at %q, %v", len(none), same.At, err)
	}
	ended := make(chan error)
	go func() { ended <- c(sqldb.Usual()).Read(t.Context(), behind, splits[0], &text) }()
	catchUp()
	if err := <-ended; err != nil || !slices.Equal(IDs(t, text.String()), []int{1, 2, 3}) {
		t.Errorf("when the replica has caught up, it gives %q, %v", &text, err)
	}
}
