package slicechan

// DirectSocket is the abstract Unix socket, in the network namespace of a slice that shares tasks, on which the agent
// offers connections to the slice's peers that bypass WireGuard.
//
// The slice sends the 16 bytes of a peer's IP address. The agent either closes the connection, or sends one byte and
// then connects it to the peer's listener. The bytes cross the network as they are, so the slices must use TLS.
const DirectSocket = "@runink-direct"
