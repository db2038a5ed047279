// Package markers tests that nothing leaks. It plants a secret and personal values, the markers, sends them through a random
// history of one herd, and then searches everything that the API and the web UI tell those who must not see them.
//
// The control plane, the compiler and the engine are real. The agent is simulated, and runs each plan in the test's process.
package markers
