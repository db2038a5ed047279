package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"
)

const turnLength = 10 * time.Millisecond

// alternate runs processes that each read an input of that size. One runs for a short turn while the others are stopped, and its
// time is the sum of its turns. So changes in the machine's speed affect all processes alike.
//
// The process that has read least is next. The last tenth of its input is one turn, so that no process waits for the disk while
// it is stopped. That turn begins with an idle disk, so that none waits for the writes of another.
func alternate(processes []*process, input int64) ([]spent, error) {
	took := make([]spent, len(processes))
	var waiting []*turnTaker
	for _, i := range rand.Perm(len(processes)) {
		waiting = append(waiting, &turnTaker{process: processes[i], took: &took[i]})
	}
	for len(waiting) > 0 {
		t := slices.MinFunc(waiting, func(a, b *turnTaker) int { return cmp.Compare(a.read, b.read) })
		ended, err := t.turn(t.read >= input/10*9)
		if ended {
			waiting = slices.DeleteFunc(waiting, func(o *turnTaker) bool { return o == t })
		}
		if err != nil {
			for _, o := range waiting {
				err = errors.Join(err, o.kill())
			}
			return nil, err
		}
	}
	return took, nil
}

type turnTaker struct {
	*process
	took  *spent
	read  int64      // bytes
	ended chan error // nil before the first turn
}

// turn lets the process run for turnLength, or to its end.
func (t *turnTaker) turn(last bool) (ended bool, err error) {
	if last {
		syscall.Sync()
	}
	began := time.Now()
	if err := t.resume(); err != nil {
		return false, err
	}
	var over <-chan time.Time
	if !last {
		over = time.After(turnLength)
	}
	select {
	case err := <-t.ended:
		*t.took, err = t.spent(t.took.wall+time.Since(began), err)
		return true, err
	case <-over:
	}
	err = t.signal(syscall.SIGSTOP)
	t.took.wall += time.Since(began)
	return false, errors.Join(err, t.countRead())
}

func (t *turnTaker) resume() error {
	if t.ended != nil {
		return t.signal(syscall.SIGCONT)
	}
	if err := t.cmd.Start(); err != nil {
		return err
	}
	t.ended = make(chan error, 1)
	go func() { t.ended <- t.cmd.Wait() }()
	return nil
}

// signal accepts a process that has just ended, because its next turn sees that.
func (t *turnTaker) signal(s syscall.Signal) error {
	if err := t.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

func (t *turnTaker) countRead() error {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", t.cmd.Process.Pid))
	if err != nil {
		if errors.Is(t.cmd.Process.Signal(syscall.Signal(0)), os.ErrProcessDone) {
			return nil
		}
		return err
	}
	_, err = fmt.Sscanf(string(text), "rchar: %d", &t.read)
	return err
}

func (t *turnTaker) kill() error {
	if t.ended == nil {
		return nil
	}
	if err := t.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-t.ended
	return nil
}
