package cluster_test

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestLogReceiverWithTLS(t *testing.T) {
	c := inprocess.OneNodeAtVersion(t, feature.OldestStateVersion)
	ca, _ := inprocess.SelfSignedPair(t, "logs.invalid", time.Now().Add(time.Hour))
	set := func(r *v1.LogReceiver) error {
		return inprocess.ErrOf(v1.NewClusterServiceClient(c.Operator()).SetLogReceiver(c.Context(), &v1.SetLogReceiverRequest{Receiver: r}))
	}
	want := &v1.LogReceiver{Address: "fluent+tls://logs.invalid:24224", Ca: string(ca)}
	if err := set(want); !errors.Is(err, errs.Unimplemented) {
		t.Errorf("during an upgrade: got %v, want Unimplemented", err)
	}
	c.UpgradeTo(feature.LogsOverTLS.Version())
	if err := set(want); err != nil {
		t.Fatal(err)
	}
	for _, r := range []*v1.LogReceiver{{Address: "fluent://logs.invalid", Ca: string(ca)}, {Address: want.Address, Ca: "ca.pem"}} {
		if err := set(r); !errors.Is(err, errs.Invalid) {
			t.Errorf("%.60v: got %v, want Invalid", r, err)
		}
	}
	got, err := v1.NewClusterServiceClient(c.Operator()).GetLogReceiver(c.Context(), &v1.GetLogReceiverRequest{})
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("the receiver is %v, %v; want %v", got, err, want)
	}
	agent := c.Worker("w1", inprocess.NewLiveSet()).Start()
	c.Eventually("the node has the CA", func() error {
		if d := agent.DesiredState(); d.GetLogReceiver() != want.Address || d.GetLogReceiverCa() != want.Ca {
			return errors.New("it has not")
		}
		return nil
	})
}
