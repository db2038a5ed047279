package volume

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/nfsdaemon"
)

// Mounter mounts each export once and keeps it mounted until the process exits. The zero value is ready to use.
type Mounter struct {
	// Avoid42 makes Mount try NFS 4.2 only after all other versions. With NFS 4.2, a Linux 6.6 or later client reads
	// only zeros from an NFS-Ganesha server older than 6.2.
	Avoid42 bool

	mounting singleflight.Group
	checking singleflight.Group
	mounted  sync.Map // maps an Export to a mount namespace (*os.File) in which the export is mounted at workDir
}

func (n *Mounter) versions() []string {
	if n.Avoid42 {
		return []string{"4.1", "4.0", "4.2"}
	}
	return []string{"4.2", "4.1", "4.0"}
}

// Export is a directory on a file server.
type Export struct {
	Type    string // the kernel's name for the file system; empty means NFS
	Source  string // for NFS, HOST:/PATH; an IPv6 address goes in brackets
	Options string // comma-separated
}

// Mount returns a detached mount of an export. Only the first call for an export contacts the server.
func (n *Mounter) Mount(ctx context.Context, e Export) (*os.File, error) {
	result := n.mounting.DoChan(fmt.Sprint(e), func() (any, error) {
		if ns, ok := n.mounted.Load(e); ok {
			return ns, nil
		}
		ns, err := e.mountInNamespace(n.versions())
		if err == nil {
			n.mounted.Store(e, ns)
		}
		return ns, err
	})
	var r singleflight.Result
	select {
	case r = <-result:
	case <-ctx.Done():
		r.Err = context.Cause(ctx)
	}
	if r.Err != nil {
		return nil, fmt.Errorf("%s: %w", e.Source, r.Err)
	}
	cloned := make(chan *os.File, 1)
	if err := onThread(ctx, func() error {
		if err := unix.Setns(int(r.Val.(*os.File).Fd()), unix.CLONE_NEWNS); err != nil {
			return os.NewSyscallError("setns", err)
		}
		mount, err := cloneMount(workDir)
		cloned <- mount
		return err
	}); err != nil {
		return nil, fmt.Errorf("%s: %w", e.Source, err)
	}
	return <-cloned, nil
}

// Check mounts an export if necessary and checks that its server responds to statfs. While a server is unavailable,
// only one request stays blocked in the kernel, no matter how often Check times out.
func (n *Mounter) Check(ctx context.Context, e Export) error {
	result := n.checking.DoChan(fmt.Sprint(e), func() (any, error) {
		mount, err := n.Mount(context.Background(), e)
		if err != nil {
			return nil, err
		}
		defer mount.Close()
		if err = unix.Fstatfs(int(mount.Fd()), &unix.Statfs_t{}); errors.Is(err, unix.ESTALE) {
			n.mounted.Delete(e) // The export was recreated. Leave the namespace for the garbage collector to close, because a job may be entering it.
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Source, err)
		}
		return nil, nil
	})
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", e.Source, context.Cause(ctx))
	}
}

// IsServerUnavailable reports whether Mount failed because the server was unreachable.
func IsServerUnavailable(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && !dns.IsNotFound || errors.Is(err, unix.ETIMEDOUT) || errors.Is(err, unix.ECONNREFUSED) ||
		errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETUNREACH)
}

// mountInNamespace returns a new mount namespace in which the export is mounted. Each job gets a clone of that
// mount. Before Linux 6.15, a mount can be cloned only while it is attached in a namespace.
func (e Export) mountInNamespace(versions []string) (ns *os.File, err error) {
	flags, options := splitOptions(e.Options)
	mountAt := func(dir string) error { return e.mountOther(dir, options) }
	if e.Type == "" {
		for _, need := range nfsdaemon.Needs(e.Options) {
			if !slices.Contains(nfsdaemon.Running(os.DirFS("/")), need.Daemon) {
				return nil, fmt.Errorf("%s needs %s, which is not running on this node", need.Option, need.Name)
			}
		}
		mount, err := e.mountNFS(versions, options)
		if err != nil {
			return nil, err
		}
		defer mount.Close()
		mountAt = func(dir string) error { return attach(mount, dir) }
	}
	err = inNamespace(context.Background(), func() (err error) {
		if ns, err = os.Open("/proc/thread-self/ns/mnt"); err != nil {
			return err
		}
		if err = mountAt(workDir); err == nil {
			err = os.NewSyscallError("remount", unix.Mount("", workDir, "", unix.MS_REMOUNT|unix.MS_BIND|flags, ""))
		}
		if err != nil {
			return errors.Join(err, ns.Close())
		}
		return nil
	})
	return ns, err
}

// mountOther uses mount(2), because fsconfig(2) rejects the commas in a list of Lustre's network identifiers.
func (e Export) mountOther(dir string, options []string) error {
	if e.Type == "lustre" { // Lustre reads its source from the last option, which mount.lustre would add.
		options = append(options, "device="+e.Source)
	}
	if err := unix.Mount(e.Source, dir, e.Type, unix.MS_NOSUID|unix.MS_NODEV, strings.Join(options, ",")); err != nil {
		return fmt.Errorf("mount %s: %w; `runink node dmesg` may show the reason", e.Type, err)
	}
	return nil
}
