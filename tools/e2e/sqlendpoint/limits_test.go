//go:build cluster

package sqlendpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/runink/runink/tools/wait"
)

const endlessQuery = "SELECT count(*) FROM generate_series(1, 1000000000000000) AS n WHERE md5(n::text) = ''"

func (s *site) awaitRunning(count int) {
	s.t.Helper()
	wait.For(s.t.Context(), s.t, "the number of running queries", func() error {
		dirs, err := fs.Glob(os.DirFS(s.cacheDir), "*/query-*")
		if len(dirs) != count {
			return errors.Join(errors.New("it differs"), err)
		}
		return nil
	})
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker
func TestCancellationAndTimeouts(t *testing.T) {
	s := newSite(t, "--max-queries", "1", "--max-connections", "2")
	viewer := s.as("viewer")
	first, second := viewer.connect(t), viewer.connect(t)
	if _, err := viewer.dial(t.Context(), ""); codeOf(err) != "53300" {
		t.Errorf("a third connection gives %v, want SQLSTATE 53300", err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		expectCode(t, first, endlessQuery, "57014")
	}()
	s.awaitRunning(1)
	query(t, second, "SET statement_timeout = 300")
	expectMessage(t, second, "SELECT 1", "statement timeout, while it waited for one of the 1 places for running queries (SQLSTATE 57014)")
	check(t, first.CancelRequest(t.Context()))
	<-done
	expectCode(t, second, endlessQuery, "57014")
	expectRows(t, first, "SELECT 1", "1")

	// A small cursor ends at once, and a large one when its client is gone.
	expectRows(t, first, "BEGIN; DECLARE small CURSOR FOR SELECT 7; SELECT 8; FETCH small", "7")
	expectRows(t, first, "DECLARE large CURSOR FOR SELECT * FROM generate_series(1, 1000000000000); FETCH 2 large", "1;2")
	check(t, first.Conn().Close())
	expectRows(t, second, "RESET statement_timeout; SELECT 2", "2")
	s.awaitRunning(0)
}

// awaitSpare waits until the endpoint has a single child process, which is not the given one.
func (s *site) awaitSpare(previous int) (pid int) {
	s.t.Helper()
	wait.For(s.t.Context(), s.t, "a new spare process", func() error {
		lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", s.endpointPID))
		var children []string
		for _, list := range lists {
			text, readErr := os.ReadFile(list)
			children, err = append(children, strings.Fields(string(text))...), errors.Join(err, readErr)
		}
		if len(children) != 1 || children[0] == strconv.Itoa(previous) || err != nil {
			return errors.Join(fmt.Errorf("the children are %v", children), err)
		}
		pid, err = strconv.Atoi(children[0])
		return err
	})
	return pid
}

//test:covers cmd/runink/sqlendpoint
func TestSpareProcessIsReplaced(t *testing.T) {
	s := newSite(t)
	conn, spare := s.as("viewer").connect(t), s.awaitSpare(0)
	expectRows(t, conn, "SELECT 1", "1")
	spare = s.awaitSpare(spare)

	check(t, syscall.Kill(spare, syscall.SIGKILL))
	wait.For(t.Context(), t, "the end of the spare process", func() error {
		if syscall.Kill(spare, 0) == nil {
			return errors.New("it exists")
		}
		return nil
	})
	expectRows(t, conn, "SELECT 2", "2")
	s.awaitSpare(spare)
}

//test:covers cmd/runink/sqlendpoint
func TestSessionCannotRaiseTheTimeLimit(t *testing.T) {
	conn := newSite(t, "--query-timeout", "1s").as("viewer").connect(t)
	expectCode(t, conn, "SET statement_timeout = '1h'; "+endlessQuery, "57014")
}

//test:covers cmd/runink/sqlendpoint
func TestIdleSessionEnds(t *testing.T) {
	conn := newSite(t, "--idle-timeout", "100ms").as("viewer").connect(t)
	if _, err := conn.ReceiveMessage(t.Context()); codeOf(err) != "57P05" {
		t.Errorf("got %v, want SQLSTATE 57P05", err)
	}
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker
func TestMemoryAndDiskLimits(t *testing.T) {
	s := newSite(t, "--query-memory", "384Mi", "--cache-size", "100Ki")
	s.write("large", "SELECT md5(n::text) AS hash FROM generate_series(1, 20000) AS n")
	conn := s.as("viewer").connect(t)
	expectCode(t, conn, "SELECT * FROM large", "42501")
	expectCode(t, conn, "SELECT length(string_agg(repeat(n::text, 100000), '')) FROM generate_series(1, 10000) AS n", "53200")
	// A sort of more than the limit uses the disk.
	expectRows(t, conn, "SELECT max(place) FROM (SELECT row_number() OVER (PARTITION BY n / 10 ORDER BY repeat(md5(n::text), 16)) AS place FROM generate_series(1, 1000000) AS n) AS t", "10")
}
