# Omni-Path adapters with the driver of Debian's kernel. Requires the metal image for amd64. The source is a directory with
# the layout of /lib/firmware.
name: omni-path
build: |
  test -e hfi1_fabric.fw || { echo "the source has no hfi1_fabric.fw; specify a copy of /lib/firmware" >&2; exit 1; }
  cp -L hfi1_*.fw "$FIRMWARE"
modules: [ib_uverbs, rdma_ucm, ib_umad, ib_ipoib]
drivers: [hfi1]
