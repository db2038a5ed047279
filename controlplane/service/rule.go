package service

import (
	"fmt"
	"slices"
)

// Role is the kind of a caller. Rules specify which RPCs each role may call.
type Role uint8

// The roles. Viewer, Runner and Admin apply within one herd. Control is the role of a control node. Netboot is the
// role of the API key with which a service boots machines from the network.
const (
	Anonymous Role = iota
	Viewer
	Runner
	Admin
	Node
	Control
	Operator
	Netboot
)

// String returns the role's name in the API.
func (r Role) String() string {
	names := [...]string{"anonymous", "viewer", "runner", "admin", "node", "control", "operator", "netboot"}
	if int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("role(%d)", uint8(r))
}

// AllRoles returns all roles, including that of callers without credentials.
func AllRoles() []Role {
	return []Role{Anonymous, Viewer, Runner, Admin, Node, Control, Operator, Netboot}
}

// AtLeast returns the given user role and the roles above it. In ascending order, the user roles are Viewer, Runner,
// Admin and Operator.
func AtLeast(minRole Role) []Role {
	return slices.DeleteFunc([]Role{Viewer, Runner, Admin, Operator}, func(r Role) bool { return r < minRole })
}

// NodeRoles returns the roles of nodes.
func NodeRoles() []Role { return []Role{Node, Control} }

// Route specifies which replica handles an RPC.
type Route uint8

// The routes.
const (
	ToLeader        Route = iota // followers forward unary calls and redirect streams
	ToLeaderOrStale              // the leader, unless the request asks for a stale read
	ToAny                        // the replica that was called
	ToLeaderIfKnown              // the leader, or the replica that was called if it knows none; only for unary calls
)

// HerdCheck specifies where the caller's access to an RPC's herd is checked.
type HerdCheck uint8

// The herd checks.
const (
	NoHerd    HerdCheck = iota // the RPC is not scoped to a herd
	InRequest                  // the server checks the request's herd field; if it is empty, the handler uses Caller.HerdsToList
	InHandler                  // the handler looks up the object and calls Caller.InHerd
)

// Rule is one row of the authorization table.
type Rule struct {
	Allow []Role
	Route Route
	Herd  HerdCheck
	// Submission is set for a unary call that submits work. A health check reports if such calls keep failing.
	Submission Submission
}

// RoleNamed returns the role with the given name, or Anonymous if there is none.
func RoleNamed(name string) Role {
	for _, role := range AllRoles() {
		if role.String() == name {
			return role
		}
	}
	return Anonymous
}

// HerdRole returns the herd role (Viewer, Runner or Admin) with the given name, as stored for an API key or a group.
// It returns Anonymous for any other name.
func HerdRole(name string) Role {
	switch name {
	case "viewer":
		return Viewer
	case "runner":
		return Runner
	case "admin":
		return Admin
	}
	return Anonymous
}

// UserAndNodeRoles returns the roles of users and of nodes.
func UserAndNodeRoles() []Role { return []Role{Viewer, Runner, Admin, Node, Control, Operator} }

// Allows reports whether a role may make the call.
func (r Rule) Allows(role Role) bool { return slices.Contains(r.Allow, role) }
