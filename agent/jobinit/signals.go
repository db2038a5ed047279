package jobinit

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// process is a line of the process table.
type process struct{ parent, group, session int }

// processes has all processes that this one can see, by pid.
type processes map[int]process

func listProcesses() (processes, error) {
	entries, err := os.ReadDir("/proc")
	all := processes{}
	for _, e := range entries {
		pid, notPID := strconv.Atoi(e.Name())
		if notPID != nil {
			continue
		}
		// Fields 4 to 6 of proc_pid_stat(5). A process without them has ended since the folder was read.
		if fields, err := statFields(pid); err == nil && len(fields) > 6-firstStatField {
			var n [3]int
			for i := range n {
				if n[i], err = strconv.Atoi(string(fields[4-firstStatField+i])); err != nil {
					return nil, err
				}
			}
			all[pid] = process{n[0], n[1], n[2]}
		}
	}
	return all, err
}

// firstStatField is the number in proc_pid_stat(5) of the first field after the program's name.
const firstStatField = 3

// statFields returns the status of a process from firstStatField on.
func statFields(pid int) ([][]byte, error) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]), err
}

// descends reports whether a process or one of its ancestors is in one of some sessions. Each child leads a session, so this
// also finds its orphans, and the descendants that have sessions of their own.
func (all processes) descends(pid int, sessions map[int]bool) bool {
	for range len(all) { // The table is not read at one instant, so it may have a cycle.
		p, known := all[pid]
		if !known || sessions[p.session] {
			return known
		}
		pid = p.parent
	}
	return false
}

// signalTasks reaches all processes of the tasks that have not ended.
func (c *Children) signalTasks(tasks []*child, sig syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	leaders := map[int]bool{}
	for _, x := range tasks {
		if c.running[x.pid] == x {
			leaders[x.pid] = true
		}
	}
	if len(leaders) == 0 {
		return nil
	}
	all, err := listProcesses()
	for pid := range leaders { // A group is signalled at once, so a process that forks meanwhile is not missed.
		err = errors.Join(err, kill(-pid, sig))
	}
	for pid, p := range all {
		if !leaders[p.group] && all.descends(pid, leaders) {
			err = errors.Join(err, kill(pid, sig))
		}
	}
	return err
}

// signalScript reaches only the process of a script, unless it has ended.
func (c *Children) signalScript(x *child, sig syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running[x.pid] != x {
		return nil
	}
	return kill(x.pid, sig)
}

// signalScriptGroup reaches the process group of a script, as in Slurm. It leaves out srun, which would pass the signal on to tasks
// that get it anyway.
func (c *Children) signalScriptGroup(x *child, sig syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running[x.pid] != x {
		return nil
	}
	all, err := listProcesses()
	// The shell comes first, so that it has the signal when its child ends.
	err = errors.Join(err, kill(x.pid, sig))
	for pid, p := range all {
		if p.group == x.pid && pid != x.pid && !isSrun(pid) {
			err = errors.Join(err, kill(pid, sig))
		}
	}
	return err
}

// isSrun is false for a process that has ended.
func isSrun(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	name, _, _ := bytes.Cut(line, []byte{0})
	return err == nil && filepath.Base(string(name)) == "srun"
}

func kill(pid int, sig syscall.Signal) error {
	if err := syscall.Kill(pid, sig); !errors.Is(err, syscall.ESRCH) {
		return os.NewSyscallError("kill", err)
	}
	return nil
}
