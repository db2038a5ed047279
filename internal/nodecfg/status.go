package nodecfg

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Status is what a component of a node (netd, keeper, join, server, agent) wants its
// operator to read on the console. It is a whole, not a difference: each write replaces
// the last. PID 1 prints a line at each change and never acts on one.
type Status struct {
	State   State             `json:"state"`
	Message string            `json:"message,omitempty"` // a sentence: what happens, or what failed
	Hint    string            `json:"hint,omitempty"`    // for a failure: what the operator can do
	Detail  map[string]string `json:"detail,omitempty"`  // short facts under the Detail… names
}

// State is how a component is.
type State string

// The states. Ready of the agent (of the server, on a node that is only control) is the
// node's.
const (
	StateStarting State = "starting" // on its way, nothing to do
	StateWaiting  State = "waiting"  // for an operator or another node; Message says for what
	StateReady    State = "ready"
	StateFailed   State = "failed"   // and is being tried again
	StateStopping State = "stopping" // drains
)

// Names in Status.Detail that the console shows for the node as a whole.
const (
	DetailFingerprint = "fingerprint" // of the node's key: sha256:<hex of SPKI>
	DetailCluster     = "cluster"     // unbootstrapped, joining, member, …
	DetailTPM         = "tpm"         // fingerprint of the TPM
	DetailLeader      = "leader"      // name of the leader, if known
	DetailSystems     = "systems"     // names of those that are mounted
	DetailExtensions  = "drivers"     // names of the loaded extensions
)

// HealthStatus is the name of the status in which the agent says why its node takes no work.
const HealthStatus = "health"

// RevocationStatus is the name of the status in which PID 1 says why the firmware still starts revoked images.
const RevocationStatus = "revocations"

// StatusFile is where component's status is below dir (StatusDir on a node).
func StatusFile(dir, component string) string {
	return filepath.Join(dir, component+".json")
}

// WriteStatus replaces component's status below dir (StatusDir on a node), atomically.
func WriteStatus(dir, component string, s Status) error {
	if !isLabel(component) {
		return errs.E(errs.Invalid, "write status", "component %q is not a DNS label", component)
	}
	return writeJSON("write status", StatusFile(dir, component), s, 0o644)
}

// ReadStatus reads component's status. NotFound if it has written none.
func ReadStatus(dir, component string) (Status, error) {
	var s Status
	err := readJSON("read status", StatusFile(dir, component), &s)
	return s, err
}

// AwaitReady waits until component has been ready for hold, without a break. why says what it was last if
// that did not come within patience, "" if it did.
//
// Errors: a status that cannot be read, or ctx's.
func AwaitReady(ctx context.Context, dir, component string, patience, hold time.Duration) (why string, err error) {
	last, until := component+" has not said anything", time.Now().Add(patience)
	var since time.Time
	for {
		s, err := ReadStatus(dir, component)
		switch {
		case err == nil && s.State == StateReady:
			if since.IsZero() {
				since = time.Now()
			}
			if time.Since(since) >= hold {
				return "", nil
			}
		case err == nil:
			since, last = time.Time{}, strings.TrimSuffix(component+" is "+string(s.State)+": "+s.Message, ": ")
		case errors.Is(err, errs.NotFound):
			since = time.Time{}
		default:
			return "", err
		}
		if since.IsZero() && time.Now().After(until) {
			return fmt.Sprintf("the node was not ready within %s: %s", patience, last), nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}
