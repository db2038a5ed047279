package agent

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/restart"
)

// oneBlob serves a single blob from any offset.
type oneBlob struct {
	grpc.ClientConnInterface
	data []byte
}

func (b oneBlob) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return &oneDownload{data: b.data}, nil
}

type oneDownload struct {
	grpc.ClientStream
	data []byte
}

func (d *oneDownload) CloseSend() error { return nil }
func (d *oneDownload) SendMsg(m any) error {
	d.data = d.data[m.(*apiv1.DownloadBlobRequest).GetOffset():]
	return nil
}

func (d *oneDownload) RecvMsg(m any) error {
	if len(d.data) == 0 {
		return io.EOF
	}
	m.(*apiv1.DownloadBlobResponse).Data, d.data = d.data, nil
	return nil
}

// fakePrograms records calls to Replace and returns err.
type fakePrograms struct {
	restart.Programs
	got chan string
	err error
}

func (*fakePrograms) State() *apiv1.Program { return &apiv1.Program{Digest: "sha256:aa"} }

func (r *fakePrograms) Replace(_ context.Context, id string, archive io.Reader) error {
	data, err := io.ReadAll(archive)
	r.got <- id + " " + string(data)
	return errors.Join(err, r.err)
}

func TestReplaceProgram(t *testing.T) {
	a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
	data := []byte("a release")
	a.cfg.API, a.runCtx = oneBlob{data: data}, t.Context()
	if a.restarts.State() != nil {
		t.Error("a node without Programs advertises support for upgrades")
	}
	a.startRestart(&apiv1.ReplaceProgram{Id: "r0", Release: digestOf(data)}, "boot") // not supported, so nothing happens

	host := &fakePrograms{got: make(chan string, 4), err: errors.New("the disk is full")}
	a.restarts.Programs = host
	if p := a.restarts.State(); p.Upgrading != "" || p.Failed != "" {
		t.Errorf("before the upgrade: State = %v, want no upgrade", p)
	}
	for range 2 { // the leader may repeat the request
		a.startRestart(&apiv1.ReplaceProgram{Id: "r1", Release: digestOf(data)}, "boot")
		a.wg.Wait()
	}
	if got := <-host.got; got != "r1 a release" || len(host.got) > 0 {
		t.Errorf("Replace received %q and %d more calls, want only upgrade r1", got, len(host.got))
	}
	if p := a.restarts.State(); p.Upgrading != "" || p.Failed != "r1" || p.Failure != "the disk is full" {
		t.Errorf("after a failure: State = %v, want r1 failed", p)
	}

	host.err = nil
	a.startRestart(&apiv1.ReplaceProgram{Id: "late", Reboot: "an earlier boot"}, "boot") // must be ignored
	a.startRestart(&apiv1.ReplaceProgram{Id: "r2", Release: digestOf(data)}, "boot")
	a.wg.Wait()
	a.startRestart(&apiv1.ReplaceProgram{Id: "r3", Release: digestOf(data)}, "boot")
	a.wg.Wait()
	if got := <-host.got; got != "r2 a release" || len(host.got) > 0 {
		t.Errorf("Replace received %q and %d more calls, want only upgrade r2", got, len(host.got))
	}
	if p := a.restarts.State(); p.Upgrading != "r2" || p.Failed != "" {
		t.Errorf("during the upgrade: State = %v, want r2 in progress", p)
	}
}
