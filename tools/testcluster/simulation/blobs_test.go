package simulation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const scrubInterval = time.Minute

func (n *controlNode) blobFile(digest string) string {
	name := strings.TrimPrefix(digest, "sha256:")
	return filepath.Join(n.dir, "blobs", "blobs", name[:2], name)
}

// lastingBlobs returns blobs that the workload keeps using.
func (w *workload) lastingBlobs() []string { return append([]string{w.input.Digest}, w.bundles...) }

func checkBlobFile(file string) error {
	data, err := os.ReadFile(file)
	if err == nil && inprocess.BlobDigest(string(data)) != "sha256:"+filepath.Base(file) {
		return fmt.Errorf("%s is damaged", file)
	}
	return err
}

// damageBlobFile flips a bit, or less often truncates or deletes the file, if it exists.
func (c *cluster) damageBlobFile(file string) {
	r := c.newRandom()
	data, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(data) == 0 {
		return
	}
	c.must(err)
	switch at := r.IntN(len(data)); r.IntN(6) {
	case 0:
		c.must(os.Remove(file))
	case 1:
		c.must(os.Truncate(file, int64(at)))
	default:
		data[at] ^= 1 << r.IntN(8)
		c.must(os.WriteFile(file, data, 0o600))
	}
}

// damageBlob damages a blob on some control nodes but not on all, and waits until the cluster has repaired it. All
// control nodes must be up.
func (w *workload) damageBlob() {
	w.awaitIntactBlobs()
	digest := pick(w.random, w.lastingBlobs())
	spared := 1 + w.random.IntN(max(1, len(w.controls)-1))
	for _, n := range shuffled(w.random, w.controls)[spared:] {
		w.event("%s is damaged on %s", digest, n)
		w.damageBlobFile(n.blobFile(digest))
	}
	if w.random.IntN(2) == 0 { // Otherwise the scrub has to find the damage.
		w.checkDownload(digest)
	}
	w.awaitIntactBlobs()
}

// misreadBlob leaves all copies of a blob as a transient read error does: intact, but in quarantine.
func (w *workload) misreadBlob() {
	w.awaitIntactBlobs()
	digest := pick(w.random, w.lastingBlobs())
	w.event("%s is quarantined on all control nodes", digest)
	for _, n := range w.controls {
		file := n.blobFile(digest)
		w.must(os.Rename(file, filepath.Join(n.dir, "blobs", "damaged", filepath.Base(file))))
	}
	w.awaitIntactBlobs()
}

func (w *workload) checkDownload(digest string) {
	api := v1.NewArtifactServiceClient(w.dialAsOperator())
	download := func(offset int64) (data string) {
		w.await("a download", func(ctx context.Context) error {
			chunks, err := receiveAll(api.Download(ctx, &v1.DownloadBlobRequest{Digest: digest, Offset: offset}))
			if errors.Is(err, errs.NotFound) {
				w.violation("%v", err)
			}
			for _, chunk := range chunks {
				data += string(chunk.Data)
			}
			return err
		})
		return data
	}
	rest := download(1)
	if whole := download(0); inprocess.BlobDigest(whole) != digest || rest != whole[1:] {
		w.violation("damaged content of %s was served", digest)
	}
}

func (w *workload) awaitIntactBlobs() {
	w.await("intact blobs on all control nodes", func(context.Context) (err error) {
		for _, n := range w.controls {
			for _, digest := range w.lastingBlobs() {
				err = errors.Join(err, checkBlobFile(n.blobFile(digest)))
			}
		}
		return err
	})
}

// awaitFinding waits until doctor's first finding of a check has the given result.
func (c *cluster) awaitFinding(check, result string) (found doctor.Finding) {
	c.await("doctor to report "+check+" as "+result, func(ctx context.Context) error {
		all := doctor.Cluster(ctx, c.api)
		i := slices.IndexFunc(all, func(f doctor.Finding) bool { return f.Name == check })
		if i < 0 || all[i].Result != result {
			time.Sleep(5 * time.Second)
			return fmt.Errorf("it reports %+v", all)
		}
		found = all[i]
		return nil
	})
	return found
}

func TestDoctorNamesTheRepairOfALostBlob(t *testing.T) {
	forSeeds(t, 1, func(c *cluster) {
		c.start(3, 1)
		w := c.newWorkload()
		run, err := w.submitRun(c.t.Context(), w.bundles[0], 1)
		c.must(err)
		w.checkRuns()
		w.misreadBlob()
		for _, n := range c.controls {
			c.damageBlobFile(n.blobFile(w.input.Digest))
		}
		if f := c.awaitFinding("artifacts", doctor.Lacking); f.Command != "runink delete "+run {
			c.violation("doctor reports %+v", f)
		}
		_, err = v1.NewRunServiceClient(c.api).Delete(c.t.Context(), &v1.DeleteRunRequest{Id: run})
		c.must(err)
		c.awaitFinding("artifacts", doctor.OK)
	})
}

// No check looks for a blob directory that has become a file.
func TestDoctorReportsSubmissionsThatFailForAnUnknownCause(t *testing.T) {
	simulate(t, 1, func(c *cluster) {
		c.start(1, 0)
		w := c.newWorkload()
		for name, submit := range map[string]func(context.Context) error{
			"partial": func(ctx context.Context) error {
				return inprocess.ErrOf(inprocess.Upload(ctx, c.api, herd, []byte("new")))
			},
			"blobs": func(ctx context.Context) error { return inprocess.ErrOf(w.submitRun(ctx, w.bundles[0], 1)) },
		} {
			dir := filepath.Join(c.controls[0].dir, "blobs", name)
			c.must(errors.Join(os.Rename(dir, dir+".away"), os.WriteFile(dir, nil, 0o600)))
			fail := func() {
				ctx, cancel := context.WithTimeout(c.t.Context(), 8*time.Second)
				if submit(ctx) == nil {
					c.violation("a submission has succeeded without %s", dir)
				}
				<-ctx.Done()
				cancel()
			}
			for range 3 {
				fail()
			}
			if f := c.awaitFinding("submissions", doctor.Lacking); f.Node != c.controls[0].name || !strings.Contains(f.Reason, "not a directory") {
				c.violation("doctor reports %+v", f)
			}
			for i := range 3 { // Rare submissions must not make the severity alternate.
				time.Sleep(90 * time.Second)
				if i > 0 {
					c.awaitFinding("submissions", doctor.Lacking)
				}
				fail()
			}
			c.must(errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)))
			c.await("a submission", submit)
			c.awaitFinding("submissions", doctor.OK)
		}
	})
}
