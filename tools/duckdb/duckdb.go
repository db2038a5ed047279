// Package duckdb runs SQL in a DuckDB process. Tests use DuckDB as a reference implementation, and benchmarks use it
// for comparison. `make setup` installs DuckDB from npm into this directory. DuckDB never loads extensions from the
// network.
package duckdb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Modules returns the node_modules directory that contains DuckDB. root is the repository root.
func Modules(root string) (string, error) {
	dir, err := filepath.Abs(filepath.Join(root, "tools", "duckdb", "node_modules"))
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(dir, "@duckdb", "node-api")); err != nil {
		return "", fmt.Errorf("find DuckDB: %w (make setup and make bench-setup install it)", err)
	}
	return dir, nil
}

// Session is an in-memory database. It is not safe for concurrent use.
type Session struct {
	// Timeout, if set, interrupts each query that takes longer. The query then returns an Error.
	Timeout time.Duration

	cmd     *exec.Cmd
	in      io.WriteCloser
	answers *json.Decoder
	stderr  bytes.Buffer
}

// Start starts DuckDB with the given number of threads. dir is its working directory and holds its temporary files.
func Start(ctx context.Context, root, dir string, threads int) (*Session, error) {
	modules, err := Modules(root)
	if err != nil {
		return nil, err
	}
	s := &Session{cmd: exec.CommandContext(ctx, "node", filepath.Join(filepath.Dir(modules), "session.cjs"), strconv.Itoa(threads))}
	s.cmd.Dir, s.cmd.Stderr, s.cmd.Env = dir, &s.stderr, append(os.Environ(), "TZ=UTC")
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.answers = json.NewDecoder(out)
	if err := s.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start DuckDB: %w (make setup installs Node.js)", err)
	}
	return s, nil
}

// Result holds the result of a query's last statement, and the time taken by all of its statements.
type Result struct {
	Rows      [][]*string // values as strings; nil is null
	Wall, CPU time.Duration
}

// Error is an error that DuckDB returned for a statement. The session remains usable.
type Error string

func (e Error) Error() string { return string(e) }

// Query runs one or more semicolon-separated statements.
func (s *Session) Query(sql string) (Result, error) {
	var a struct {
		Result
		Error Error
	}
	err := json.NewEncoder(s.in).Encode(map[string]any{"sql": sql, "timeout": s.Timeout.Milliseconds()})
	if err == nil {
		err = s.answers.Decode(&a)
	}
	switch {
	case err != nil:
		return Result{}, fmt.Errorf("query DuckDB: %w", err)
	case a.Error != "":
		return Result{}, fmt.Errorf("DuckDB: %w", a.Error)
	}
	return a.Result, nil
}

// PID returns the process ID.
func (s *Session) PID() int { return s.cmd.Process.Pid }

// Close stops the process. If the process failed, the error includes its stderr.
func (s *Session) Close() error {
	if err := errors.Join(s.in.Close(), s.cmd.Wait()); err != nil {
		return fmt.Errorf("DuckDB: %w\n%s", err, &s.stderr)
	}
	return nil
}

// Quote quotes s as a SQL string literal.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// BlobText prints binary data as DuckDB does.
func BlobText(data []byte) string {
	var text []byte
	for _, b := range data {
		if b < ' ' || b > '~' || strings.IndexByte(`\'"`, b) >= 0 {
			text = fmt.Appendf(text, `\x%02X`, b)
		} else {
			text = append(text, b)
		}
	}
	return string(text)
}
