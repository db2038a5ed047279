package ports

import (
	"context"
	"errors"
	"net"
	"os"
	"regexp"
	"sync"
	"time"
)

const (
	resolvConf = "/etc/resolv.conf"
	// queryTime is below the 5 seconds after which a resolver asks again.
	queryTime     = 2 * time.Second
	queriesAtOnce = 64
)

var nameserver = regexp.MustCompile(`(?m)^nameserver\s+(\S+)`)

// serveNames passes the DNS queries of a job to the node's servers, until ctx ends.
func serveNames(ctx context.Context, job *net.UDPConn, conf string) error {
	defer job.Close()
	defer context.AfterFunc(ctx, func() { job.Close() })()
	var wg sync.WaitGroup
	defer wg.Wait()
	for room := make(chan struct{}, queriesAtOnce); ; {
		query := make([]byte, 4096)
		n, from, err := job.ReadFromUDPAddrPort(query)
		if err != nil {
			return err
		}
		const header = 12
		if n < header {
			continue
		}
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			answer, err := resolve(ctx, conf, query[:n])
			if err != nil { // RFC 1035: the same message as a response, with the code for a server's failure
				answer = query[:n]
				answer[2], answer[3] = answer[2]|0x80, 2
			}
			if _, err := job.WriteToUDPAddrPort(answer, from); err != nil {
				job.Close() // which ends the loop with an error
			}
		})
	}
}

func resolve(ctx context.Context, conf string, query []byte) ([]byte, error) {
	text, err := os.ReadFile(conf)
	for _, server := range nameserver.FindAllSubmatch(text, 3) {
		c, dialErr := (&net.Dialer{}).DialContext(ctx, "udp", net.JoinHostPort(string(server[1]), "53"))
		if err = dialErr; err != nil {
			continue
		}
		answer := make([]byte, 4096)
		_, writeErr := c.Write(query)
		deadlineErr := c.SetDeadline(time.Now().Add(queryTime))
		n, readErr := c.Read(answer)
		if err = errors.Join(writeErr, deadlineErr, readErr, c.Close()); err == nil {
			return answer[:n], nil
		}
	}
	return nil, errors.Join(errors.New("no name server has answered"), err)
}
