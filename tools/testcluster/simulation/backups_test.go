package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const keptBackups = 3

func (c *cluster) backupDir() string { return filepath.Join(c.dir, "backups") }

// startBackups is `runink cluster backups set`.
func (c *cluster) startBackups() {
	c.must(os.MkdirAll(c.backupDir(), 0o700))
	_, err := call(c.t.Context(), v1.NewBackupServiceClient(c.api).Set, &v1.SetBackupsRequest{Uri: c.backupDir(), Every: durationpb.New(time.Minute), Keep: keptBackups})
	c.must(err)
	c.awaitBackup()
}

func (c *cluster) requestBackup() {
	_, err := call(c.t.Context(), v1.NewBackupServiceClient(c.api).Start, &v1.StartBackupRequest{})
	c.must(err)
}

// awaitBackup waits until no backup is pending, checks that each listed one can be restored, and returns the newest.
func (c *cluster) awaitBackup() *v1.StoredBackup {
	var st *v1.Backups
	c.await("a backup", func(ctx context.Context) (err error) {
		if st, err = v1.NewBackupServiceClient(c.api).Get(ctx, &v1.GetBackupsRequest{}); err == nil && (st.Pending || st.Problem != "") {
			return fmt.Errorf("the status is %v", st)
		}
		return err
	})
	for _, b := range st.Backups[max(0, len(st.Backups)-keptBackups+1):] { // The oldest may be expiring.
		key, isKnown := c.backupKey(b)
		if !isKnown {
			continue
		}
		f, err := backup.Open(b.Uri, func(string) (backupstore.Key, error) { return key, nil })
		c.must(err)
		blobs, err := artifacts.BlobsToBackUp(f.State)
		c.must(err)
		for _, blob := range blobs {
			if b.LostArtifacts == 0 && len(artifacts.Referrers(f.State, blob.Digest)) > 0 {
				c.must(c.checkSavedArtifact(b, blob.Digest))
			}
		}
	}
	return st.Backups[len(st.Backups)-1]
}

// backupKey returns false if the cluster has dropped the backup's key in a rotation.
func (c *cluster) backupKey(b *v1.StoredBackup) (key backupstore.Key, isKnown bool) {
	c.await("the key of the backup", func(ctx context.Context) (err error) {
		key, err = backup.ClusterKeys(ctx, c.api, "")(b.RecoveryKeyId)
		if isKnown = err == nil; errors.Is(err, errs.Denied) {
			return nil
		}
		return err
	})
	return key, isKnown
}

func (c *cluster) savedArtifact(b *v1.StoredBackup, digest string) string {
	key, _ := c.backupKey(b)
	return filepath.Join(filepath.Dir(b.Uri), key.ArtifactName(digest))
}

func (c *cluster) checkSavedArtifact(b *v1.StoredBackup, digest string) error {
	key, _ := c.backupKey(b)
	file, err := os.ReadFile(filepath.Join(filepath.Dir(b.Uri), key.ArtifactName(digest)))
	if err != nil {
		return err
	}
	content, err := key.Decrypt(bytes.NewReader(file))
	if err != nil {
		return err
	}
	data, err := io.ReadAll(content)
	if err == nil && inprocess.BlobDigest(string(data)) != digest {
		return fmt.Errorf("the backup of %s is damaged", digest)
	}
	return err
}

// unmountBackups leaves an empty mount point until doctor has reported it.
func (w *workload) unmountBackups() {
	w.event("the backup store is unmounted")
	dir := w.backupDir()
	w.must(errors.Join(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700)))
	w.requestBackup()
	time.Sleep(5 * time.Second)
	f := w.awaitFinding("backups", doctor.Warning)
	if f.Node == "" || f.Command != "runink cluster backups now" {
		w.violation("doctor reports %+v", f)
	}
	w.must(errors.Join(os.Remove(dir), os.Rename(dir+".away", dir))) // fails if anything was written
	w.requestBackup()
}

// hideBackup shows the control nodes what they see if the leader writes to a directory that is not shared.
func (w *workload) hideBackup() {
	w.requestBackup()
	file := w.awaitBackup().Uri
	w.event("%s disappears", file)
	w.must(os.Remove(file))
	findings := doctor.Cluster(w.t.Context(), w.api)
	if !slices.ContainsFunc(findings, func(f doctor.Finding) bool { return f.Name == "backups" && f.Node != "" }) {
		w.violation("doctor reports %+v", findings)
	}
	w.requestBackup()
}

// leaveUnverifiedBackup leaves the file of a leader that crashed before it could find the file damaged.
func (w *workload) leaveUnverifiedBackup() {
	folder := filepath.Dir(w.awaitBackup().Uri)
	w.must(os.WriteFile(filepath.Join(folder, "99999999-20000101-000000-1.barn"), []byte("damaged"), 0o600))
	f, err := backup.Find(w.t.Context(), backupstore.Access{URI: folder}, nil)
	w.must(err)
	w.must(f.Close())
	w.requestBackup()
}

// strandBlob takes a backup while the only copy of a new blob is on a control node that is down.
func (w *workload) strandBlob() {
	digest, err := inprocess.Upload(w.t.Context(), w.api, herd, fmt.Append(nil, w.random.Int()))
	w.must(err)
	time.Sleep(time.Second)
	holder := w.pickControl()
	outage := w.switchOff(holder)
	for _, n := range w.controls {
		if n != holder {
			w.damageBlobFile(n.blobFile(digest))
		}
	}
	w.requestBackup()
	saved := w.awaitBackup()
	outage.run()
	w.awaitHealthy()
	w.await("a backup of the blob", func(context.Context) error { return w.checkSavedArtifact(saved, digest) })
}

// interruptBackup cuts a control node's power at about the time of a backup.
func (w *workload) interruptBackup() {
	slow := w.slowDown(w.controls, 100*time.Millisecond)
	w.requestBackup()
	time.Sleep(upTo(w.random, 600*time.Millisecond))
	outage := w.switchOff(w.pickControl())
	slow.run()
	time.Sleep(5 * time.Second)
	outage.run()
	w.awaitHealthy()
}

// loseBlob damages all copies of an input that a run has used, which the cluster must then take from its backups.
func (w *workload) loseBlob() {
	w.requestBackup()
	w.awaitBackup()
	w.event("the input is damaged on all control nodes")
	for _, n := range w.controls {
		w.damageBlobFile(n.blobFile(w.input.Digest))
	}
	if w.seed%2 == 1 { // Nobody can tell then that no copy is left.
		outage := w.switchOff(w.pickControl())
		w.await("the input", func(ctx context.Context) error {
			return inprocess.ErrOf(receiveAll(v1.NewArtifactServiceClient(w.api).Download(ctx, &v1.DownloadBlobRequest{Digest: w.input.Digest})))
		})
		outage.run()
	}
	w.awaitIntactBlobs()
}

func (w *workload) damageSavedArtifact() {
	saved, digest := w.awaitBackup(), pick(w.random, w.lastingBlobs())
	file := w.savedArtifact(saved, digest)
	w.event("%s is damaged", file)
	w.damageBlobFile(file)
	w.await("the repair of the saved artifact", func(context.Context) error {
		w.requestBackup()
		return w.checkSavedArtifact(saved, digest)
	})
}

// restoreAutomaticBackup takes back all changes since a new backup, so the users must be idle.
func (w *workload) restoreAutomaticBackup() {
	defer w.oracle.disrupt()()
	ctx, herds := w.t.Context(), v1.NewHerdServiceClient(w.api)
	w.requestBackup()
	saved := w.awaitBackup()
	_, err := call(ctx, herds.Put, &v1.PutHerdRequest{Herd: &v1.Herd{Name: "undone"}})
	w.must(err)
	w.event("the operator restores %s", saved.Uri)
	w.await("the restore", func(ctx context.Context) error {
		return inprocess.ErrOf(backup.Restore(ctx, w.api, saved.Uri, ""))
	})
	w.awaitHealthy()
	if _, err := call(ctx, herds.Get, &v1.GetHerdRequest{Name: "undone"}); !errors.Is(err, errs.NotFound) {
		w.violation("a later change has survived the restore: %v", err)
	}
	if w.awaitBackup().Time.AsTime().Before(saved.Time.AsTime()) {
		w.violation("the restore has taken back the list of backups")
	}
}

func (w *workload) rotateKeyOfBackups() {
	before := w.awaitBackup()
	w.must(w.rotateKey(w.t.Context(), w.newRandom()))
	if w.awaitBackup().RecoveryKeyId == before.RecoveryKeyId {
		w.violation("the newest backup needs the former recovery key")
	}
}

func TestBlobsAndBackupsUnderFaults(t *testing.T) {
	forSeeds(t, 2, func(c *cluster) {
		c.start(3, 1)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		c.startBackups()
		for _, fault := range shuffled(c.random, []func(){
			w.damageBlob, w.loseBlob, w.unmountBackups, w.interruptBackup, w.damageSavedArtifact, w.restoreAutomaticBackup, w.rotateKeyOfBackups,
			w.hideBackup, w.leaveUnverifiedBackup, w.strandBlob,
		}) {
			_, err := w.submitRun(c.t.Context(), w.bundles[0], 1)
			c.must(err)
			w.checkRuns()
			fault()
			c.awaitBackup()
			c.awaitFinding("backups", doctor.OK)
			c.awaitFinding("artifacts", doctor.OK)
		}
		c.checkRecoveryStartsANewFolder()
	})
}

func (c *cluster) checkRecoveryStartsANewFolder() {
	old := filepath.Dir(c.awaitBackup().Uri)
	list := func() []string {
		files, err := filepath.Glob(old + "/*.barn")
		c.must(err)
		return files
	}
	for _, n := range c.controls[1:] {
		c.switchOff(n)
	}
	time.Sleep(10 * time.Second)
	before := list()
	if len(before) < keptBackups || len(before) > keptBackups+1 {
		c.violation("the store has the backups %v", before)
	}
	c.recoverFrom(c.controls[0])
	if b := c.awaitBackup(); filepath.Dir(b.Uri) == old || b.LostArtifacts > 0 || !slices.Equal(list(), before) {
		c.violation("after the recovery, the backup is %v, and the old folder has %v", b, list())
	}
}
