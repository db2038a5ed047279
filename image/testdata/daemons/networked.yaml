# The daemon becomes ready only if it has the node's network and name servers.
name: networked
programs: [grep, sleep]
daemons:
  - name: cluster
    network: true
    ports: [1191]
    ready: has the network
    run: |
      grep -q '^CapPrm:.0*400$' /proc/self/status
      grep -q ' /etc/resolv.conf [^ ]* ro,' /proc/mounts
      echo "the daemon has the network"
      sleep infinity
