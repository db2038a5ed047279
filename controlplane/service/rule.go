package service

import (
	"fmt"
	"slices"
)

// Role is the kind of a caller. Rules say what each role may call.
type Role uint8

// The roles. Viewer, Runner and Admin hold in one herd. Control is a node that is a control node. Netboot is the
// API key of a service that boots machines from the network.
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

// Everybody returns all roles, including that of callers without credentials.
func Everybody() []Role {
	return []Role{Anonymous, Viewer, Runner, Admin, Node, Control, Operator, Netboot}
}

// AtLeast returns a role of people and the roles above it. Their order is Viewer, Runner, Admin, Operator.
func AtLeast(least Role) []Role {
	return slices.DeleteFunc([]Role{Viewer, Runner, Admin, Operator}, func(r Role) bool { return r < least })
}

// Nodes returns the roles of nodes.
func Nodes() []Role { return []Role{Node, Control} }

// Route says which replica answers an RPC.
type Route uint8

// The routes.
const (
	ToLeader        Route = iota // followers forward the call, or redirect a stream
	ToLeaderOrStale              // the leader, unless the request asks for a stale read
	ToAny                        // the replica that was called
)

// HerdCheck says where the herd of an RPC is checked.
type HerdCheck uint8

// The herd checks.
const (
	NoHerd    HerdCheck = iota // the RPC belongs to no herd
	InRequest                  // the server checks the request's field herd; if it is empty, the handler uses Caller.Listed
	InHandler                  // the handler looks the object up and asks Caller.InHerd
)

// Rule is one row of the table of roles.
type Rule struct {
	Allow []Role
	Route Route
	Herd  HerdCheck
}

// RoleNamed returns the role of that name, or Anonymous if there is none.
func RoleNamed(name string) Role {
	for _, role := range Everybody() {
		if role.String() == name {
			return role
		}
	}
	return Anonymous
}

// HerdRole is the role in a herd that a key or a group has by this name, Anonymous if there is none.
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

// Members returns the roles of people and of nodes.
func Members() []Role { return []Role{Viewer, Runner, Admin, Node, Control, Operator} }

// Allows reports whether a role may make the call.
func (r Rule) Allows(role Role) bool { return slices.Contains(r.Allow, role) }
