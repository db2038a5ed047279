// Package crash finds out at boot why the machine has ended without a shutdown.
//
// A kernel that panics writes the end of its log into variables of UEFI (pstore), so no disk is involved. A mark on the state
// disk shows the ends that leave no log.
package crash

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/nodecfg"
)

const (
	// File has the last Record.
	File = nodecfg.StateDir + "/crash.json"
	// Running exists from a boot until its shutdown.
	Running = nodecfg.StateDir + "/running"
	// Store is where pstore is mounted.
	Store = "/sys/fs/pstore"
	// Prefix begins the line of the kernel's log in which PID 1 says why it resets the machine.
	Prefix = "runink reset the machine: "

	unknown = "the machine ended without a shutdown and left no log: a power cut, a reset, the watchdog, or a panic without UEFI"
)

// Record describes a crash.
type Record struct {
	Reason  string    `json:"reason"`
	Noticed time.Time `json:"noticed"`
	Log     string    `json:"log,omitempty"`
}

// Last returns the last crash of a machine, or nil.
func Last(machine fs.FS) (r *Record, err error) {
	data, err := fs.ReadFile(machine, File[1:])
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the last crash: %w", err)
	}
	return r, nil
}

// Collect records and returns the crash that has ended the previous boot, or nil. It empties the store, because the firmware
// has little room. root comes before all paths.
func Collect(root string, now time.Time) (*Record, error) {
	files, _ := filepath.Glob(root + Store + "/dmesg-*") // it fails only for a bad pattern
	if _, err := os.Stat(root + Running); err != nil && len(files) == 0 {
		return nil, fsx.WriteFileAtomic(root+Running, nil, 0o600)
	}
	log, err := join(files)
	if err != nil {
		return nil, err
	}
	r := &Record{reason(log), now, log}
	data, err := json.Marshal(r)
	if err == nil {
		err = fsx.WriteFileAtomic(root+File, data, 0o600)
	}
	if err != nil {
		return r, err
	}
	for _, f := range files {
		err = errors.Join(err, os.Remove(f))
	}
	return r, errors.Join(err, fsx.WriteFileAtomic(root+Running, nil, 0o600))
}

// join returns the newest dump. Each file begins like "Panic#2 Part1", and part 1 is the end of the log.
func join(files []string) (string, error) {
	type part struct {
		written      time.Time
		dump, number int
		text         string
	}
	var parts []part
	for _, f := range files {
		data, readErr := os.ReadFile(f)
		info, err := os.Stat(f)
		if err := cmp.Or(readErr, err); err != nil {
			return "", err
		}
		head, text, _ := strings.Cut(string(data), "\n")
		p := part{written: info.ModTime(), text: text}
		if _, err := fmt.Sscanf(head[strings.Index(head, "#")+1:], "%d Part%d", &p.dump, &p.number); err == nil {
			parts = append(parts, p)
		}
	}
	// In the reverse order of writing, the newest dump comes first and begins with its oldest lines.
	slices.SortFunc(parts, func(a, b part) int { return cmp.Or(b.written.Compare(a.written), b.dump-a.dump, b.number-a.number) })
	var log strings.Builder
	for _, p := range parts {
		if log.WriteString(p.text); p.number == 1 {
			break
		}
	}
	return log.String(), nil
}

// reason picks the line that says most. The panic after a fault says only "Fatal exception", so the fault's place is added.
func reason(log string) string {
	if log == "" {
		return unknown
	}
	line := regexp.MustCompile(`(` + Prefix + `|Kernel panic).*`).FindString(log)
	if at := regexp.MustCompile(`(?s)Oops.*?(?:RIP: 0010:|pc : )([^\n]*)`).FindStringSubmatch(log); at != nil && line != "" {
		line += " at " + at[1]
	}
	return cmp.Or(line, "the kernel ended and left its log")
}
