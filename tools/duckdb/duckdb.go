// Package duckdb runs SQL in a process of DuckDB, which judges results in the tests and is a peer in the
// benchmarks. `make setup` installs DuckDB from npm into this folder. It never loads an extension from the network.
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

// Modules returns the folder of Node.js modules that has DuckDB. root is the folder of the repository.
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

// Session is one database in memory. Only one goroutine may use it at a time.
type Session struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	answers *json.Decoder
	stderr  bytes.Buffer
}

// Start starts DuckDB with that many threads. Its relative paths and temporary files are in dir.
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

// Answer is the result of the last statement of a query, and the time that all its statements took.
type Answer struct {
	Rows      [][]*string // values as text; nil is null
	Wall, CPU time.Duration
}

// Error is DuckDB's refusal of a statement. The session stays usable.
type Error string

func (e Error) Error() string { return string(e) }

// Query runs statements, which are separated by semicolons.
func (s *Session) Query(sql string) (Answer, error) {
	var a struct {
		Answer
		Error Error
	}
	err := json.NewEncoder(s.in).Encode(sql)
	if err == nil {
		err = s.answers.Decode(&a)
	}
	switch {
	case err != nil:
		return Answer{}, fmt.Errorf("ask DuckDB: %w", err)
	case a.Error != "":
		return Answer{}, fmt.Errorf("DuckDB: %w", a.Error)
	}
	return a.Answer, nil
}

// PID is the id of the process.
func (s *Session) PID() int { return s.cmd.Process.Pid }

// Close ends the process. If the process has failed, the error has what it printed.
func (s *Session) Close() error {
	if err := errors.Join(s.in.Close(), s.cmd.Wait()); err != nil {
		return fmt.Errorf("DuckDB: %w\n%s", err, &s.stderr)
	}
	return nil
}

// Text writes a text as a literal of SQL.
func Text(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
