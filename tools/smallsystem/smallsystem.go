// Package smallsystem builds a small root file system for tests and examples from this machine's Debian packages: a
// shell, the usual tools and Python. It is kept small because an emulated node takes minutes to process every
// hundred megabytes.
package smallsystem

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
)

const script = `set -e; mkdir -p "$1"; cd "$1"; mkdir -p etc/runink usr/bin usr/sbin usr/lib usr/lib64
	for d in bin sbin lib lib64; do ln -s usr/$d $d; done
	dpkg -L bash dash coreutils grep sed mawk hostname python3-minimal python3.11-minimal libpython3.11-minimal |
		sed 's,^/\(s\?bin\)/,/usr/\1/,' | grep -E '^/usr/(bin|lib/python3.11)/' | cut -c2- | tar -cC / --no-recursion -T - | tar -x
	ln -s mawk usr/bin/awk
	shift; for pattern; do cp -rL --parents $pattern .; done
	for lib in $(ldd $(find -H usr/bin $* -type f) 2>/dev/null | grep -o '/[^ ]* (0x' | cut -d' ' -f1 | sort -u); do
		mkdir -p ".$(dirname $lib)"; cp -L $lib .$lib
	done
	# Programs that were built for an older glibc, as conda-forge's are, ask for these.
	cp -L /usr/lib/*-linux-gnu/lib{dl.so.2,pthread.so.0,rt.so.1,util.so.1,resolv.so.2} usr/lib/*-linux-gnu/
	echo root:x:0:0::/root:/bin/sh >etc/passwd; echo secret >etc/shadow; echo one >etc/version
	chmod -R a+rX .; chmod 600 etc/shadow`

// Make builds the root file system in a new directory. Its /etc/version contains "one". extraFiles lists glob
// patterns of additional files, which are copied together with their shared libraries.
func Make(ctx context.Context, dir string, extraFiles ...string) error {
	if out, err := exec.CommandContext(ctx, "bash", append([]string{"-c", script, "bash", dir}, extraFiles...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("build a small root file system: %w\n%s", err, out)
	}
	return nil
}

// pyarrowScript leaves out the parts of the environment that `import pyarrow.compute` does not load, and debug symbols.
const pyarrowScript = `set -e -o pipefail; to=$1/opt/python; mkdir -p "$to/bin"; cd "$(dirname "$2")/.."; from=$(pwd -P)
	lib=$(bin/python3 -c 'import sys; print("lib/python%d.%d" % sys.version_info[:2])'); arrow=$lib/site-packages/pyarrow
	cp -L bin/python3 "$to/bin"
	tar -c --exclude={site-packages,test,idlelib,ensurepip,tkinter,pydoc_data,'config-*','_test*'} $lib | tar -xC "$to"
	cp -rL --parents $arrow/{*.py,vendored,lib.*.so,_compute.*.so} "$to"
	ldd $from/$arrow/{lib,_compute}.*.so $from/$lib/lib-dynload/{_decimal,_hashlib,_bz2,_lzma,_uuid,zlib}.*.so | grep -o "=> $from/[^ ]*" | cut -c4- |
		xargs realpath -s --relative-to="$from" | sort -u | xargs cp -L --parents -t "$to"
	strip -S "$to/bin/python3" "$to"/lib/libstdc++*
	"$to/bin/python3" -c 'import pyarrow.compute, base64, inspect, json, traceback' # compiles the modules
	chmod -R a+rX "$1/opt"`

// AddPyarrow copies a conda environment's interpreter to /opt/python/bin/python3 in dir, together with pyarrow.
func AddPyarrow(ctx context.Context, dir, python string) error {
	if out, err := exec.CommandContext(ctx, "bash", "-c", pyarrowScript, "bash", dir, python).CombinedOutput(); err != nil {
		return fmt.Errorf("add pyarrow to a root file system: %w\n%s", err, out)
	}
	return nil
}

// AddStandInGPU gives each node that uses the system a GPU of type v100, whose device /dev/nvidia0 acts like /dev/zero.
func AddStandInGPU(dir string) error {
	const health = "#!/bin/sh\n[ -e /dev/nvidia0 ] || mknod -m 600 /dev/nvidia0 c 1 5\n"
	return errors.Join(os.WriteFile(dir+"/etc/runink/health", []byte(health), 0o755), os.WriteFile(dir+"/etc/runink/gpus", []byte("v100 /dev/nvidia0\n"), 0o644))
}
