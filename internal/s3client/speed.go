package s3client

import (
	"errors"
	"io"
	"time"
)

// A single connection is fast enough if it lags at most maxLag behind a download at targetBytesPerSecond. The target
// is roughly the rate at which one slice reads JSON lines (make bench, group connect).
const (
	targetBytesPerSecond = 300e6
	maxLag               = 100 * time.Millisecond
)

// errSlow is returned to abandon a slow response in favour of parallel connections.
var errSlow = errors.New("the connection is slow")

// speedMonitor returns errSlow when its Reader falls behind. Only the time spent inside Read counts, so a slow
// consumer does not make the connection look slow.
type speedMonitor struct {
	io.Reader
	lag time.Duration
}

// Read implements io.Reader.
func (p *speedMonitor) Read(b []byte) (int, error) {
	if p.lag > maxLag {
		return 0, errSlow
	}
	start := time.Now()
	n, err := p.Reader.Read(b)
	p.lag = max(0, p.lag+time.Since(start)-time.Duration(n)*time.Second/targetBytesPerSecond)
	return n, err
}
