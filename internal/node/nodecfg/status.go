package nodecfg

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// Status is what a node component (netd, keeper, join, server, agent) reports to the operator on the console. Each
// write replaces the previous status completely. PID 1 prints a line on every change, but never acts on a status.
type Status struct {
	State   State             `json:"state"`
	Message string            `json:"message,omitempty"` // one sentence on what is happening or what failed
	Hint    string            `json:"hint,omitempty"`    // after a failure, what the operator can do
	Detail  map[string]string `json:"detail,omitempty"`  // short values, keyed by the Detail… constants
}

// State is the state of a component.
type State string

// Component states. The node is ready when its agent is ready or, on a control-only node, when its server is.
const (
	StateStarting State = "starting" // starting up; no action is needed
	StateWaiting  State = "waiting"  // waiting for an operator or another node, as Message explains
	StateReady    State = "ready"
	StateFailed   State = "failed"   // failed, and being retried
	StateStopping State = "stopping" // draining
)

// Keys in Status.Detail that the console shows for the node as a whole.
const (
	DetailFingerprint = "fingerprint" // fingerprint of the node's key: sha256:<hex of SPKI>
	DetailCluster     = "cluster"     // unbootstrapped, joining, member, …
	DetailTPM         = "tpm"         // fingerprint of the TPM
	DetailLeader      = "leader"      // name of the leader, if known
	DetailSystems     = "systems"     // names of the mounted job root file systems
	DetailExtensions  = "drivers"     // names of the loaded extensions
)

// HealthStatus is the name of the status in which the agent reports why its node is not accepting work.
const HealthStatus = "health"

// RevocationStatus is the name of the status in which PID 1 reports why it has not applied the image's revocations
// to the firmware. Until it does, the firmware still boots revoked images.
const RevocationStatus = "revocations"

// StatusFile returns the path of a component's status file in dir (StatusDir on a node).
func StatusFile(dir, component string) string {
	return filepath.Join(dir, component+".json")
}

// WriteStatus atomically replaces a component's status file in dir (StatusDir on a node).
func WriteStatus(dir, component string, s Status) error {
	if !plan.IsDNSLabel(component) {
		return errs.E(errs.Invalid, "write status", "component %q is not a DNS label", component)
	}
	return writeJSON("write status", StatusFile(dir, component), s, 0o644)
}

// ReadStatus reads a component's status. It returns NotFound if the component has not written one.
func ReadStatus(dir, component string) (Status, error) {
	var s Status
	err := ReadJSON("read status", StatusFile(dir, component), &s)
	return s, err
}

// AwaitReady waits until the component has been continuously ready for stableFor, and then returns "". If that does
// not happen within timeout, notReadyReason describes the component's last status.
//
// It returns an error if the status cannot be read or ctx is done.
func AwaitReady(ctx context.Context, dir, component string, timeout, stableFor time.Duration) (notReadyReason string, err error) {
	lastStatus, deadline := component+" has not reported a status", time.Now().Add(timeout)
	var readySince time.Time
	for {
		s, err := ReadStatus(dir, component)
		switch {
		case err == nil && s.State == StateReady:
			if readySince.IsZero() {
				readySince = time.Now()
			}
			if time.Since(readySince) >= stableFor {
				return "", nil
			}
		case err == nil:
			readySince, lastStatus = time.Time{}, strings.TrimSuffix(component+" is "+string(s.State)+": "+s.Message, ": ")
		case errors.Is(err, errs.NotFound):
			readySince = time.Time{}
		default:
			return "", err
		}
		if readySince.IsZero() && time.Now().After(deadline) {
			return fmt.Sprintf("the node was not ready within %s: %s", timeout, lastStatus), nil
		}
		if err := retry.Sleep(ctx, 200*time.Millisecond); err != nil {
			return "", err
		}
	}
}

// ClusterDamaged is the DetailCluster of a control node that waits for a copy of the state.
const ClusterDamaged = "damaged"

// Failed returns the status of a component that has failed with err.
func Failed(err error) Status {
	return Status{State: StateFailed, Message: err.Error(), Hint: errs.HintOf(err)}
}
