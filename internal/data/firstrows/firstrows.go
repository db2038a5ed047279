// Package firstrows reads the first rows of a Parquet, Avro or Arrow file for the web UI. It does so by running the
// built-in engine as a separate process. The server binary does not include the readers for these formats, because
// their code is large. A separate process also prevents a corrupt file from exhausting the server's memory.
package firstrows

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/confine"
)

// Command is the first command-line argument with which the engine is started in this mode. The second argument is a
// JSON Request, and the file to read is on standard input.
const Command = "first-rows"

const (
	maxMemory = 512 << 20
	nobody    = 65534
)

// Request specifies a section of a file and limits the size of the result.
type Request struct {
	Format               string
	Offset, Size         int64
	Rows, Columns, Width int // limits; Width is the number of characters per cell
	// IsArchive means that the section is the archive of a partitioned output, whose first file is read.
	IsArchive bool
	// Content holds the file's bytes if the file is not a stored blob.
	Content []byte `json:"-"`
}

// Table is the result of a request. A nil cell is a missing value.
type Table struct {
	Columns []string
	Rows    [][]*string
}

// Read starts an engine process to execute a request.
func Read(ctx context.Context, engine string, file *os.File, req Request) (t Table, err error) {
	arg, err := json.Marshal(req)
	if err != nil {
		return t, err
	}
	cmd := exec.CommandContext(ctx, engine, Command, string(arg))
	cmd.Stdin, cmd.Env = file, []string{"GOMAXPROCS=1", "GOMEMLIMIT=64MiB"}
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		line, _, _ := bytes.Cut(exit.Stderr, []byte("\n"))
		return t, errors.New(string(line))
	} else if err != nil {
		return t, err
	}
	return t, json.Unmarshal(out, &t)
}

// InMemory returns an anonymous in-memory file with the given content.
func InMemory(content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("rows", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "rows")
	if _, err := f.Write(content); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Serve handles a request inside the engine process. It drops privileges before it calls read to parse the file.
func Serve(arg string, read func(Request, *io.SectionReader) (Table, error)) error {
	var req Request
	if err := errors.Join(json.Unmarshal([]byte(arg), &req), Confine()); err != nil {
		return err
	}
	t, err := read(req, io.NewSectionReader(os.Stdin, req.Offset, req.Size))
	if err != nil {
		return err
	}
	t.Columns = t.Columns[:min(len(t.Columns), req.Columns)]
	for i, name := range t.Columns {
		t.Columns[i] = fmt.Sprintf("%.*s", req.Width, name)
	}
	for i, row := range t.Rows {
		t.Rows[i] = row[:min(len(row), len(t.Columns))]
		for _, cell := range t.Rows[i] {
			if cell != nil {
				*cell = fmt.Sprintf("%.*s", req.Width, *cell)
			}
		}
	}
	return json.NewEncoder(os.Stdout).Encode(t)
}

// Confine limits the memory of the current process and drops its privileges.
func Confine() error {
	groups, err := os.ReadFile("/proc/self/setgroups")
	err = errors.Join(err, os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0),
		syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: maxMemory, Max: maxMemory}))
	// Do not switch users if setgroups is denied. That is the case when a non-root user runs `runink dev`, and its
	// user namespace has no other user to switch to.
	if err != nil || os.Geteuid() != 0 || strings.HasPrefix(string(groups), "deny") {
		return err
	}
	return confine.SwitchUser(nobody)
}
