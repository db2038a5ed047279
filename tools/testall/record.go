package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// recordFile records when and at which commit each task last passed. It belongs to one checkout.
const recordFile = "build/test-record.txt"

// failedDigest replaces the digest of a task whose last run failed.
const failedDigest = "failed"

const recordHeader = `# Where each task last passed. bin/testall writes this file.
# Columns: name (two words), time, commit, digest of the covered files, cost, and how many of its
# recorded passes needed a retry, if any did.
`

// pass describes the most recent passing run of a task.
type pass struct {
	at     time.Time
	commit string
	digest string
	cost   time.Duration
	// retries counts the passes that needed a retry. It accumulates, so that a flaky test stays visible until someone
	// fixes the cause and deletes the column.
	retries int
}

// record maps each task's name to its most recent pass.
type record map[string]pass

// readTable calls parse with the columns of each line, except for comments. A missing file has no lines.
func readTable(file string, parse func(columns []string) error) error {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for i, line := range strings.Split(string(text), "\n") {
		columns := strings.Fields(line)
		if len(columns) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if err := parse(columns); err != nil {
			return fmt.Errorf("%s:%d: %w; correct or delete the line", file, i+1, err)
		}
	}
	return nil
}

func readRecord(file string) (record, error) {
	r := record{}
	err := readTable(file, func(f []string) error {
		if len(f) == 6 {
			f = append(f, "0")
		}
		if len(f) != 7 {
			return fmt.Errorf("found %d columns instead of 6 or 7", len(f))
		}
		retries, retriesErr := strconv.Atoi(f[6])
		at, atErr := time.Parse(time.RFC3339, f[2])
		cost, costErr := time.ParseDuration(f[5])
		r[f[0]+" "+f[1]] = pass{at: at, commit: f[3], digest: f[4], cost: cost, retries: retries}
		return errors.Join(atErr, costErr, retriesErr)
	})
	return r, err
}

// write stores the entries for tasks, which drops the entries of deleted tests.
func (r record) write(file string, tasks []task) error {
	text := bytes.NewBufferString(recordHeader)
	w := tabwriter.NewWriter(text, 0, 0, 2, ' ', 0)
	for _, k := range tasks {
		if p, ok := r[k.name()]; ok {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s", k.name(), p.at.UTC().Format(time.RFC3339), p.commit, p.digest, p.cost)
			if p.retries > 0 {
				fmt.Fprintf(w, "\t%d", p.retries)
			}
			fmt.Fprintln(w)
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, text.Bytes(), 0o644)
}
