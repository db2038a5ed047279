package chat

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// CacheVariable names the folder in which local runs cache answers. With the value "off" they cache none.
const CacheVariable = "RUNINK_LLM_CACHE"

// folder is the cache of local runs: one file for each answer, which only its owner can read. "" caches nothing.
type folder string

type cachedFile struct {
	llmhost.Entry
	Time time.Time `json:"time"`
}

func openFolder(getenv func(string) string) (folder, error) {
	switch dir := getenv(CacheVariable); dir {
	case "off":
		return "", nil
	case "":
		dir, err := os.UserCacheDir()
		if err != nil {
			return "", errs.E(errs.Invalid, "find the cache of answers", "%w", err).WithHint("set %s to a folder, or to off", CacheVariable)
		}
		return folder(filepath.Join(dir, "runink", "llm")), nil
	default:
		return folder(dir), nil
	}
}

// locked calls change while no other process changes the folder, so that no subject of an entry is lost.
func (f folder) locked(change func() error) error {
	if f == "" {
		return nil
	}
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return errs.E(errs.Invalid, "", "%w", err).WithHint("set %s to a folder that you can write, or to off", CacheVariable)
	}
	dir, err := os.Open(string(f))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	return change()
}

func (f folder) path(key string) string { return filepath.Join(string(f), key+".json") }

// read returns the zero value for a file that is missing, has expired, or was cut short by a crash.
func (f folder) read(key string) (c cachedFile, err error) {
	data, err := os.ReadFile(f.path(key))
	if errors.Is(err, fs.ErrNotExist) || err == nil && (json.Unmarshal(data, &c) != nil || time.Since(c.Time) > llmhost.Retention) {
		return cachedFile{}, nil
	}
	return c, err
}

func (f folder) write(c cachedFile) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return os.WriteFile(f.path(c.Key), data, 0o600)
}

func (f folder) lookup(_ context.Context, entries []llmhost.Entry) ([][]byte, error) {
	found := make([][]byte, len(entries))
	return found, f.locked(func() error {
		for i, e := range entries {
			c, err := f.read(e.Key)
			if err != nil {
				return err
			}
			var more bool
			if c.Subjects, more = c.Subjects.With(e.Subjects); more && c.Value != nil {
				if err := f.write(c); err != nil {
					return err
				}
			}
			found[i] = c.Value
		}
		return nil
	})
}

func (f folder) store(_ context.Context, entries []llmhost.Entry) error {
	return f.locked(func() error {
		for _, e := range entries {
			old, err := f.read(e.Key)
			if err != nil {
				return err
			}
			e.Subjects, _ = old.Subjects.With(e.Subjects)
			if err := f.write(cachedFile{e, time.Now()}); err != nil {
				return err
			}
		}
		return nil
	})
}

var entryName = regexp.MustCompile(`^([0-9a-f]{64})\.json$`)

// remove deletes the answers that have expired and those that match, and returns the number of the latter.
func (f folder) remove(match func(llmhost.Subjects) bool) (n int, err error) {
	err = f.locked(func() error {
		files, err := os.ReadDir(string(f))
		if err != nil {
			return err
		}
		for _, file := range files {
			m := entryName.FindStringSubmatch(file.Name())
			if m == nil {
				continue
			}
			c, err := f.read(m[1])
			if err != nil {
				return err
			}
			if c.Value != nil {
				if !match(c.Subjects) {
					continue
				}
				n++
			}
			if err := os.Remove(f.path(m[1])); err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

// close deletes expired answers, at most once a day.
func (f folder) close() error {
	mark := filepath.Join(string(f), "swept")
	if info, err := os.Stat(mark); f == "" || err == nil && time.Since(info.ModTime()) < 24*time.Hour {
		return nil
	}
	_, err := f.remove(func(llmhost.Subjects) bool { return false })
	if err == nil {
		err = os.WriteFile(mark, []byte("Expired answers were deleted at the time of this file.\n"), 0o600)
	}
	return errs.Wrap("delete expired answers", err)
}

// ForgetLocal deletes the answers of a subject from the cache of local runs, and returns their number. subject is
// pii.Subject of a value.
func ForgetLocal(subject string) (int, error) {
	f, err := openFolder(os.Getenv)
	if err != nil {
		return 0, err
	}
	n, err := f.remove(func(s llmhost.Subjects) bool { return s.Has(subject) })
	return n, errs.Wrap("delete cached answers", err)
}
