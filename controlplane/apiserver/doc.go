// Package apiserver is the only entry point to the control plane. It authenticates the caller, authorizes the call
// against a single policy table, validates the request, and passes it to the service that owns the state.
//
// It guarantees the following for every RPC, in this order:
//   - The caller is identified by its certificate or API key. The check uses the current connection and, for nodes
//     and API keys, their records in Barn. An invalid certificate fails the handshake, unless it belongs to a known
//     node and is merely expired or from a revoked CA.
//   - The leader authorizes every RPC that it must answer. A follower forwards the original RPC together with the
//     caller's identity, and an identity in metadata is trusted only when it comes from a control node.
//   - The caller's role may call the RPC (service.Policy), and a herd's API key is confined to that herd.
//   - The request satisfies its constraints. Only then does a handler see it.
//   - What a viewer receives has passed package viewerfilter.
//   - An RPC that arrives over HTTP (package rest) passes the same checks, under the HTTP caller's identity.
//   - A panic fails only the RPC that caused it. Every error carries a kind, a field and a hint.
//
// The services are in subdirectories of controlplane/services (see docs/develop/adding-services.md). This package
// itself implements bootstrap and join, and maintains the control node's own certificate, keys and clock.
//
// It never makes placement decisions and has no state of its own: all state is in Barn or in the node directory.
package apiserver
