package volume

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/kmod"
)

// NFS mounts each export once, and keeps it until the process ends. The zero value is ready for use.
type NFS struct {
	// Avoid42 makes NFS 4.2 the last choice. With it, Linux 6.6 and later read the files of NFS-Ganesha before 6.2 as zeros.
	Avoid42 bool

	mounting singleflight.Group
	checking singleflight.Group
	mounted  sync.Map // Export to the *os.File of a mount namespace that has it at workDir
}

func (n *NFS) versions() []string {
	if n.Avoid42 {
		return []string{"4.1", "4.0", "4.2"}
	}
	return []string{"4.2", "4.1", "4.0"}
}

// Export is a folder of an NFS 4 server.
type Export struct {
	Source  string // HOST:/PATH, with an IPv6 address in brackets
	Options string // of nfs(5), separated by commas
}

// Mount returns a detached mount of an export. Only the first call for an export talks to the server.
func (n *NFS) Mount(ctx context.Context, e Export) (*os.File, error) {
	first := n.mounting.DoChan(e.Source+" "+e.Options, func() (any, error) {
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
	case r = <-first:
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
		mount, err := clone(workDir)
		cloned <- mount
		return err
	}); err != nil {
		return nil, fmt.Errorf("%s: %w", e.Source, err)
	}
	return <-cloned, nil
}

// Check mounts an export if need be, and asks its server a question. A server that is away keeps one question waiting in
// the kernel, however often Check gives up.
func (n *NFS) Check(ctx context.Context, e Export) error {
	asked := n.checking.DoChan(e.Source+" "+e.Options, func() (any, error) {
		mount, err := n.Mount(context.Background(), e)
		if err != nil {
			return nil, err
		}
		defer mount.Close()
		if err = unix.Fstatfs(int(mount.Fd()), &unix.Statfs_t{}); errors.Is(err, unix.ESTALE) {
			n.mounted.Delete(e) // The export was made anew. The collector closes the namespace, which a job may be entering.
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Source, err)
		}
		return nil, nil
	})
	select {
	case r := <-asked:
		return r.Err
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", e.Source, context.Cause(ctx))
	}
}

// ServerAway reports whether Mount failed because the server did not answer.
func ServerAway(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && !dns.IsNotFound || errors.Is(err, unix.ETIMEDOUT) || errors.Is(err, unix.ECONNREFUSED) ||
		errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETUNREACH)
}

// mountInNamespace returns a new mount namespace with the export. Before Linux 6.15 only an attached mount can be cloned.
func (e Export) mountInNamespace(versions []string) (ns *os.File, err error) {
	mount, err := e.mount(versions)
	if err != nil {
		return nil, err
	}
	defer mount.Close()
	err = inNamespace(context.Background(), func() (err error) {
		if ns, err = os.Open("/proc/thread-self/ns/mnt"); err != nil {
			return err
		}
		if err := attach(mount, workDir); err != nil {
			return errors.Join(err, ns.Close())
		}
		return nil
	})
	return ns, err
}

// mount does what mount.nfs adds to the kernel's part: it resolves the name and tries the versions.
func (e Export) mount(versions []string) (mount *os.File, err error) {
	if err := kmod.Load(kmod.NFS); err != nil {
		return nil, err
	}
	host, _, _ := strings.Cut(e.Source, ":/")
	address, err := net.ResolveIPAddr("ip", strings.Trim(host, "[]"))
	if err != nil {
		return nil, err
	}
	given := strings.FieldsFunc(e.Options, func(r rune) bool { return r == ',' })
	for _, version := range versions {
		options := []string{"source=" + e.Source, "addr=" + address.String(), "vers=" + version, "hard"}
		if mount, err = newMount("nfs4", append(options, given...)...); !errors.Is(err, unix.EPROTONOSUPPORT) {
			break
		}
	}
	return mount, err
}
