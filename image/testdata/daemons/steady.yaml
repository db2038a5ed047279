# The first daemon becomes ready only if it is confined. The second one must never start.
name: steady
programs: [grep, sleep]
device_files:
  - {name: steady/zero, major: mem, minor: 5}
  - {name: absent, major: absent, optional: true}
daemons:
  - name: confined
    ready: is confined
    run: |
      check() { "$@" || { echo "failed: $*"; exit 1; }; }
      check test $PPID = 1
      check test "$(echo /dev/* /dev/*/*)" = "/dev/null /dev/random /dev/steady /dev/urandom /dev/zero /dev/steady/zero"
      check test "$(grep -c : /proc/net/dev)" = 1
      check test "$(grep -c . /proc/cmdline)" = 0
      check test ! -e /proc/1/status
      check grep -q 127.0.0.1 /proc/net/fib_trie
      check grep -q '^CapPrm:.0*$' /proc/self/status
      check grep -q '^Seccomp:.2' /proc/self/status
      for dir in / /proc /sys; do check grep -q " $dir [^ ]* ro," /proc/mounts; done
      echo >/dev/steady/zero >/var/run/file >/tmp/file
      echo "the daemon is confined in $(grep ^0: /proc/self/cgroup)"
      sleep infinity
  - name: unmatched
    devices: ["none:*"]
    ready: never
    run: exit 1
