# The daemon prints its capabilities and fails.
name: broken
programs: [grep]
daemons:
  - name: fabric
    admin: true
    ready: never
    run: echo no switch answers $(grep CapPrm /proc/self/status); exit 3
