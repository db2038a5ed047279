package nats

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// A mirror, or a stream with sources, copies the messages of other streams. It does not listen on their subjects, so
// a source must name it with stream=.

// checkSameStreams returns an error if stream= has changed since the known streams were read. The source would
// otherwise read the same messages from both an origin and its copy.
func (p *parsedEndpoint) checkSameStreams(ctx context.Context, js jetstream.JetStream, known, current []string) error {
	for _, name := range known {
		if slices.Contains(current, name) {
			continue
		}
		s, err := js.Stream(ctx, name)
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) { // resume reports a deleted stream
			return err
		}
		if p.onlyStream != "" || err == nil && len(origins(s.CachedInfo())) > 0 {
			return connector.Invalid("undo the change of stream=, or "+rereadHint, "earlier runs read stream %s, and their position does not apply to another stream", name)
		}
	}
	return nil
}

func origins(info *jetstream.StreamInfo) []*jetstream.StreamSourceInfo {
	if info.Mirror != nil {
		return []*jetstream.StreamSourceInfo{info.Mirror}
	}
	return info.Sources
}

// originTimeout is how long an origin may be silent before it counts as unreachable. It sends a heartbeat every
// second.
const originTimeout = 10 * time.Second

// lagsBehindOrigin reports whether a mirror may still lack messages. Its reader has then not caught up, so the
// watermark must not advance.
func lagsBehindOrigin(info *jetstream.StreamInfo) bool {
	m := info.Mirror
	return m != nil && (m.Lag > 0 || m.Active < 0 || m.Active > originTimeout)
}

// isUnlimitedMirror reports whether a stream is a mirror that never expires messages. A mirror keeps its origin's
// sequence numbers, so its first message can have any number.
func isUnlimitedMirror(info *jetstream.StreamInfo) bool {
	c := info.Config
	return c.Mirror != nil && c.MaxAge == 0 && c.MaxMsgs <= 0 && c.MaxBytes <= 0
}
