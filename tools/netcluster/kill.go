package netcluster

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/slice/keeper"
)

// KillSlice kills the slices whose names match a pattern, and returns how many it has found. It finds them by the keeper's
// records, because the cgroup of a sandbox that was set up ahead lacks the name.
func (n *Node) KillSlice(pattern string) (killed int, err error) {
	var pids []string
	err = n.eachFile(nodecfg.RunDir+"/keeper/*.json", func(_ string, text []byte) error {
		var r struct{ Slice keeper.Slice }
		err := json.Unmarshal(text, &r)
		matches, matchErr := filepath.Match(pattern, r.Slice.Slice)
		if matches && r.Slice.PID > 0 {
			pids = append(pids, strconv.Itoa(r.Slice.PID))
		}
		return errors.Join(err, matchErr)
	})
	if err != nil {
		return 0, err
	}
	err = n.eachFile("/run/cgroup/"+n.cgroup+"/herds/*/*/cgroup.procs", func(file string, text []byte) error {
		if !slices.ContainsFunc(strings.Fields(string(text)), func(pid string) bool { return slices.Contains(pids, pid) }) {
			return nil
		}
		killed++
		return os.WriteFile(filepath.Join(filepath.Dir(file), "cgroup.kill"), []byte("1"), 0)
	})
	return killed, err
}

// eachFile reads the node's files that match a pattern, except those of a slice that ends meanwhile.
func (n *Node) eachFile(pattern string, see func(file string, text []byte) error) error {
	files, err := filepath.Glob(n.root(pattern))
	for _, file := range files {
		text, failed := os.ReadFile(file)
		if failed == nil && len(text) > 0 {
			failed = see(file, text)
		}
		if !errors.Is(failed, os.ErrNotExist) && !errors.Is(failed, syscall.ENODEV) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
