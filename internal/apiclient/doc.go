// Package apiclient connects to the control plane as an operator, with an API key, as a node, or as a machine that
// is joining.
//
// The client sends requests and credentials only after verifying that the server's certificate chains to the pinned
// root and identifies a control node. Errors are returned as errs.Error, with the server's kind, field and hint. If
// a call fails because a replica is down, is not the leader or has lost leadership, it is retried on another replica
// until its context is done or the retry timeout expires. Retries keep the original request ID, so the call takes
// effect only once.
//
// The leader lists the control nodes in its responses. A client with a Config.Store keeps that list, so it still finds
// the cluster after all of its configured control nodes have been replaced.
//
// The package also maps between errs and gRPC statuses, for both clients and servers.
//
// A client that reaches nodes through forwarded ports looks them up by name, and does not dial the addresses in
// leader hints.
package apiclient
