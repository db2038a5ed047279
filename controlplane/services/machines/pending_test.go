package machines

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// Machines of one address do not fill the list, and other addresses have their own share.
func TestPendingMachinesOfOneAddress(t *testing.T) {
	var p pendingMachines
	at := time.Now()
	see := func(i int, from string) error {
		return p.see(identity.Machine{MAC: fmt.Sprintf("52:54:00:02:00:%02x", i)}, from, at)
	}
	for i := range pendingEach {
		if err := see(i, "10.0.0.1"); err != nil {
			t.Fatal(err)
		}
	}
	if err := see(pendingEach, "10.0.0.1"); !errors.Is(err, errs.Exhausted) || errs.HintOf(err) == "" {
		t.Errorf("one more of that address: %v", err)
	}
	if err := see(0, "10.0.0.1"); err != nil {
		t.Errorf("one that asks again: %v", err)
	}
	if err := see(pendingEach, "10.0.0.2"); err != nil {
		t.Errorf("one of another address: %v", err)
	}
	if got := p.find("", at.Add(identity.PendingLife+1)); len(got) != 0 {
		t.Errorf("after an hour of silence: %v", got)
	}
}
