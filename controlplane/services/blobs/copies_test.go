package blobs

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
)

func TestPausedReadersHoldUpNoOtherHerd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := make([]byte, 3*artifacts.ChunkSize+5)
		if _, err := rand.NewChaCha8([32]byte{}).Read(content); err != nil {
			t.Fatal(err)
		}
		copies, goOn := newMaskedCopies(), make(chan struct{})
		download := func(herd string, req *v1.DownloadBlobRequest, pauses bool) time.Duration {
			var got bytes.Buffer
			begun := time.Now()
			err := copies.send(t.Context(), herd, req, func(_ context.Context, w io.Writer) error {
				_, err := w.Write(content)
				return err
			}, func(data []byte) error {
				if got.Write(data); pauses {
					<-goOn
				}
				return nil
			})
			if err != nil || !bytes.Equal(got.Bytes(), content[req.Offset:]) {
				t.Errorf("herd %s got %d bytes that are not the copy: %v", herd, got.Len(), err)
			}
			return time.Since(begun)
		}
		var readers sync.WaitGroup
		for _, herd := range []string{"a", "a", "b", "b", "c", "c"} {
			readers.Go(func() { download(herd, &v1.DownloadBlobRequest{Offset: 7}, true) })
		}
		synctest.Wait()
		if took := download("d", &v1.DownloadBlobRequest{}, false); took > 0 {
			t.Errorf("another herd waited for %v", took)
		}
		if took := download("a", &v1.DownloadBlobRequest{MaxRows: 20}, false); took > 0 {
			t.Errorf("first rows waited for %v", took)
		}
		if took := download("a", &v1.DownloadBlobRequest{}, false); took != readerPause {
			t.Errorf("a third copy of the herd waited for %v", took)
		}
		time.Sleep(time.Minute)
		close(goOn)
		readers.Wait()
	})
}
