package jobs_test

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestHostProfileIsValidated(t *testing.T) {
	q := newJobQueue(t)
	put := func(profile *v1.HostProfile) error {
		return q.tryPutSite(&v1.Site{Partitions: []*v1.Partition{{Name: "mpi", Selector: "node", MemoryPerCpu: 64 << 20, MilliCpu: 1000, HostProfile: profile}}})
	}
	for pattern, want := range map[string]string{
		"/dev/*": "includes /dev/mem", "/dev/cpu": "includes /dev/cpu/0/msr", "/dev/x/../mem": "includes /dev/mem", "/dev/../etc": "not a pattern", "/dev/[": "not a pattern",
		"/dev/nvme1": "no job may use", "/dev/cpu/7/msr": "no job may use", "/dev/tty1*": "no job may use",
	} {
		q.expectError(put(&v1.HostProfile{Devices: []string{pattern}}), want)
	}
	for _, socket := range []string{"/", "/run", "/var/run", "/var", "/var/run/runink/keeper.sock", "/proc/1", "/tmp/x", "/dev"} {
		q.expectError(put(&v1.HostProfile{Sockets: []string{socket}}), "overlaps a directory")
	}
	q.must(put(&v1.HostProfile{Devices: []string{"/dev/cxi*"}, Sockets: []string{"/var/run/munge", "/dev/log"}}))
}

func TestKerberosNeedsItsDaemon(t *testing.T) {
	q := newJobQueue(t)
	restart := func(features ...string) {
		q.worker.Stop()
		q.worker = q.Worker("w1", inprocess.NewLiveSet())
		q.worker.Jobs, q.worker.Features = true, features
		q.worker.Start()
		q.WaitReady("w1")
	}
	mount := &v1.Site{Mounts: []*v1.Mount{{Name: "home", Path: "/home", Nfs: "filer:/home", NfsOptions: "sec=krb5p"}}}
	q.expectError(q.tryPutSite(mount), "sec=krb5p needs rpc.gssd, which no node runs")
	restart(feature.NodeKerberos)
	q.Eventually("the mount to be accepted", func() error { return q.tryPutSite(mount) })
}
