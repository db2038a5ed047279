// Package freeport finds TCP ports of the loopback interface for tests and benchmarks: for
// servers whose address somebody must know before they listen, or that come back to it after a
// restart.
//
// They are below those that the kernel gives to outgoing connections (ip_local_port_range in
// ip-sysctl.rst: from 32768 on, unless somebody changed it). Of what listening on port 0 finds,
// such a connection of any process may have one at the moment it is wanted.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

const first, ports = 20000, 12000

// claims are abstract sockets, one for each port that this process has given out. They end with the process.
var claims sync.Map

// Loopback returns "127.0.0.1:PORT" with a port that nobody has now. No other caller gets it while this process lives, so
// it stays free while its server restarts.
func Loopback() (string, error) {
	for range ports {
		addr := fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(ports))
		claim, err := net.Listen("unix", "@freeport/"+addr)
		if err == nil {
			claims.Store(addr, claim)
			var l net.Listener
			if l, err = net.Listen("tcp4", addr); err == nil {
				return addr, l.Close()
			}
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return "", err
		}
	}
	return "", errors.New("no port of the loopback interface is free")
}
