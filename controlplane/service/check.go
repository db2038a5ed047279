package service

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
)

// Checker is implemented by services that contribute health checks. `runink doctor`, the alerts and the web UI all
// show the results of these checks.
type Checker interface {
	// Checks is called once, when the replica starts.
	Checks() []Check
}

// Check looks for one kind of problem.
type Check struct {
	// Name is a short noun phrase, such as "backups". Checks may share a name. Alert rules match it, so a released
	// name must not change.
	Name  string
	Scope CheckScope
	// Run returns the current problems, as new values whose Check field defaults to Name. v is the replica's own state,
	// which may be stale. Run is called concurrently and several times a minute, so it must be cheap, and must return
	// when ctx ends. An error is reported as a critical problem.
	Run func(ctx context.Context, v barn.View) ([]*v1.HealthProblem, error)
}

// CheckScope specifies which replicas run a check.
type CheckScope uint8

// The scopes.
const (
	OnLeader      CheckScope = iota
	OnEachReplica            // every control node that responds, with or without a leader
	WithoutLeader            // the replica that was asked, if no control node responded as the leader
)
