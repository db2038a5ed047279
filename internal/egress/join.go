package egress

import (
	"io"
	"net"
	"sync"
)

// Join carries bytes both ways until both directions have ended. The programs at the ends see a failure as a closed connection.
func Join(client net.Conn, fromClient io.Reader, server net.Conn) {
	pour := func(to net.Conn, from io.Reader) {
		_, err := io.Copy(to, from)
		if half, ok := to.(interface{ CloseWrite() error }); err != nil || !ok || half.CloseWrite() != nil {
			to.Close()
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { pour(server, fromClient) })
	pour(client, server)
	wg.Wait()
}
