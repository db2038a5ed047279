package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// The name of an image begins with its behaviour.
const (
	goodImage    = "good"
	failingImage = "failing" // fails its trial, or is unhealthy if it comes from the network
	sickImage    = "sick"    // makes a worker unhealthy soon after its trial
	firstImage   = goodImage + "-0"

	trialTime = 10 * time.Second
)

// software implements restart.Programs. It models a machine's boot disk and PID 1.
type software struct {
	mu                  sync.Mutex
	served              string // the boot server's image, if the machine boots from the network
	installed, previous string
	running, staged     string
	trial               string // ID of the order
	failed              string
	wantsReboot         bool
	boots               int
	booted              time.Time
}

func (s *software) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *software) image() (name string) {
	s.locked(func() { name = cmp.Or(s.running, firstImage) })
	return name
}

func (s *software) bootID() (id string) {
	s.locked(func() { id = fmt.Sprint("boot-", s.boots) })
	return id
}

func (s *software) State() *v1.Program {
	p := &v1.Program{System: "linux/amd64", Image: true, Reboots: true, Reverts: true}
	s.locked(func() {
		p.Netboot = s.served != ""
		p.Upgrading, p.Failed = s.trial, s.failed
		if s.trial == "" {
			p.Digest = cmp.Or(s.running, firstImage)
		}
	})
	return p
}

func (s *software) Replace(_ context.Context, id string, archive io.Reader) error {
	name, err := io.ReadAll(archive)
	if err == nil {
		s.locked(func() { s.stage(id, string(name)) })
	}
	return err
}

func (s *software) Revert(_ context.Context, id, digest string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.previous != digest {
		return errors.New("the disk no longer has " + digest)
	}
	s.stage(id, digest)
	return nil
}

func (s *software) stage(id, image string) {
	s.previous, s.staged = image, image
	s.trial, s.failed = id, ""
	s.wantsReboot = true
}

func (s *software) Reboot(context.Context) error {
	s.locked(func() { s.wantsReboot = true })
	return nil
}

func (s *software) boot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.staged == "" && s.trial != "" {
		s.trial, s.failed = "", s.trial
	}
	s.running = cmp.Or(s.served, s.staged, s.installed)
	s.staged = ""
	s.wantsReboot = false
	s.boots++
	s.booted = time.Now()
}

// tick ends a trial that is due, and reports whether the machine reboots now.
func (s *software) tick() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trial == "" || s.wantsReboot || time.Since(s.booted) < trialTime {
		return s.wantsReboot
	}
	if strings.HasPrefix(s.running, failingImage) {
		return true
	}
	s.previous, s.installed = cmp.Or(s.installed, firstImage), s.running
	s.trial = ""
	return false
}

func (s *software) health() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.HasPrefix(s.running, failingImage) || strings.HasPrefix(s.running, sickImage) && time.Since(s.booted) > 2*trialTime {
		return errors.New("a driver fails")
	}
	return nil
}
