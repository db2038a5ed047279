# AMD's GPUs with the driver of Debian's kernel. Requires the metal image. The source is a directory with the layout of
# /lib/firmware. ROCm is not tied to the driver's version, so it belongs in the jobs' root file system.
name: amd
build: |
  test -d amdgpu || { echo "the source has no directory amdgpu; specify a copy of /lib/firmware" >&2; exit 1; }
  cp -RL amdgpu "$FIRMWARE"
drivers: [amdgpu]
# Display controllers and accelerators. The driver's own list of several hundred patterns decides whether it is loaded.
devices: ["pci:v00001002d*bc03sc*", "pci:v00001002d*bc12sc*"]
