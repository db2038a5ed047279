package nats

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
)

func TestDeletedFromTheMiddle(t *testing.T) {
	server := startTestStream(t, "")
	purge := func(f *testStream) error {
		return f.stream.Purge(f.Context(), jetstream.WithPurgeSubject(f.name+".b"))
	}
	for name, tt := range map[string]struct {
		subject  string
		limit    int64
		remove   func(*testStream) error
		warnings int
	}{
		"limit":         {subject: "b", limit: 1, warnings: 1},
		"purge":         {subject: ">", remove: purge, warnings: 1},
		"single":        {subject: "*", remove: func(f *testStream) error { return f.stream.DeleteMsg(f.Context(), 2) }, warnings: 1},
		"other_subject": {subject: "a", remove: purge},
		"below_limit":   {subject: "b", limit: 5},
	} {
		t.Run(name, func(t *testing.T) {
			f := &testStream{T: t, server: server.server, js: server.js, name: name}
			var err error
			f.stream, err = f.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}, MaxMsgsPerSubject: tt.limit})
			if err != nil {
				t.Fatal(err)
			}
			follow := func(from map[string]string) (to map[string]string, warnings int) {
				log := connectortest.Stderr(t, func() {
					s := connectortest.Follow(t, new(natsConnector), endpoint(f.server, name+"."+tt.subject, false), wire.Stream{ID: "s", From: from})
					defer s.Close()
					s.ToEnd()
					to = s.Positions
				})
				return to, strings.Count(log, "has deleted messages")
			}
			f.put("a", "1")
			from, _ := follow(nil)
			f.put("b", "2", "3")
			if tt.remove != nil {
				if err := tt.remove(f); err != nil {
					t.Fatal(err)
				}
			}
			if _, got := follow(from); got != tt.warnings {
				t.Errorf("got %d warnings, want %d", got, tt.warnings)
			}
			if _, got := follow(nil); got != 0 {
				t.Error("a new source warned about messages that were deleted before it started")
			}
		})
	}
}
