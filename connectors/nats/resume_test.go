package nats

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/servers"
)

// Each run resumes after the messages that the previous run read. Deleting messages of other subjects does not count
// as data loss.
func testResume(t *testing.T, server *servers.NATS, js jetstream.JetStream) {
	e, position := endpoint(server, "resume.a", false), connector.Position{}
	run := func(want string) {
		t.Helper()
		splits, next, err := new(natsConnector).Continue(t.Context(), e, position)
		if err != nil {
			t.Fatal(err)
		}
		var text bytes.Buffer
		for _, split := range splits {
			if err := new(natsConnector).Read(t.Context(), e, split, &text); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Join(strings.Fields(text.String()), " "); got != want {
			t.Errorf("from %q: got %q, want %q", position, got, want)
		}
		position = next
	}
	put := func(subject string, messages ...string) {
		t.Helper()
		for _, m := range messages {
			if _, err := js.Publish(t.Context(), "resume."+subject, []byte(m)); err != nil {
				t.Fatal(err)
			}
		}
	}
	run("")
	put("a", "1", "2")
	run("1 2")
	put("b", "3")
	run("")
	s, err := js.Stream(t.Context(), "resume")
	if err != nil {
		t.Fatal(err)
	}
	purge := func(to uint64) {
		t.Helper()
		if err := s.Purge(t.Context(), jetstream.WithPurgeSequence(to+1)); err != nil {
			t.Fatal(err)
		}
	}
	purge(3)
	put("a", "4")
	run("4")
	put("a", "5", "6")
	purge(5)
	_, _, err = new(natsConnector).Continue(t.Context(), e, position)
	wantPermanent(t, err, "unread messages may have been deleted")

	if err := js.DeleteStream(t.Context(), "resume"); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), s.CachedInfo().Config); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the new stream is first shorter than the stored position, and then longer
		put("a", "1", "2", "3")
		_, _, err = new(natsConnector).Continue(t.Context(), e, position)
		wantPermanent(t, err, "recreated")
	}
}
