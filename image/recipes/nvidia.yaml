# NVIDIA's open modules, with the firmware and the libraries of the same release. The source is the directory that
# `sh NVIDIA-Linux-*.run --extract-only` writes. It may also contain the directory fabricmanager and the script setup.sh.
name: nvidia
build: |
  test -d kernel-open || { echo "this is no unpacked release of NVIDIA's driver: it has no kernel-open" >&2; exit 1; }
  library=$(echo libcuda.so.*.*)
  version=${library#libcuda.so.}
  make -C kernel-open -j"$(nproc)" modules KERNEL_UNAME="$KERNEL_RELEASE" SYSSRC="$KERNEL_SOURCE" SYSOUT="$KERNEL_BUILD" \
    NV_EXCLUDE_KERNEL_MODULES="nvidia-drm nvidia-modeset nvidia-peermem"
  install -D -t "$FIRMWARE/nvidia/$version" firmware/gsp*.bin
  cp nvidia-smi "$GPU"
  for name in cuda nvcuvid nvidia-ml nvidia-ptxjitcompiler nvidia-nvvm nvidia-gpucomp nvidia-opencl nvidia-encode; do
    file=lib$name.so.$version
    test -e "$file" || continue
    cp "$file" "$GPU/$(objdump -p "$file" | sed -n 's/^ *SONAME *//p')"
  done
  ln -s libcuda.so.1 "$GPU/libcuda.so"
  install nvidia-persistenced "$ROOT/bin"
  cp "libnvidia-cfg.so.$version" "$ROOT/lib/libnvidia-cfg.so.1"
  if test -e setup.sh; then cp setup.sh "$ROOT"; fi
  if test -d fabricmanager; then
    install fabricmanager/bin/nv-fabricmanager "$ROOT/bin"
    grep -qF "$version" "$ROOT/bin/nv-fabricmanager" || { echo "the fabric manager must have the driver's version, $version" >&2; exit 1; }
    mkdir "$ROOT/usr"
    cp -RL fabricmanager/share "$ROOT/usr"
    # Stay in the foreground, log to standard error, and exit after a failure.
    sed -E 's/^(DAEMONIZE|LOG_USE_SYSLOG|FM_STAY_RESIDENT_ON_FAILURES)=.*/\1=0/; s/^(LOG_FILE_NAME)=.*/\1=/' \
      fabricmanager/etc/fabricmanager.cfg >"$ROOT/usr/share/nvidia/nvswitch/fabricmanager.cfg"
  fi
modules: [nvidia, nvidia_uvm]
devices: ["pci:v000010DEd*bc03sc0[02]*"]
device_files:
  - {name: nvidia, major: 195, count: 16}
  - {name: nvidiactl, major: 195, minor: 255}
  - {name: nvidia-uvm, major: nvidia-uvm}
  - {name: nvidia-uvm-tools, major: nvidia-uvm, minor: 1}
  - {name: nvidia-caps/nvidia-cap, major: nvidia-caps, count: 2163} # 3 for the driver, and 135 for each GPU's MIG instances
  - {name: nvidia-nvlink, major: nvidia-nvlink, optional: true}
  - {name: nvidia-nvswitch, major: nvidia-nvswitch, count: 16, optional: true}
  - {name: nvidia-nvswitchctl, major: nvidia-nvswitch, minor: 255, optional: true}
programs: [cat, grep, sleep, uname]
daemons:
  - name: persistence
    admin: true
    ready: the GPUs are set up
    run: | # nvidia-persistenced always forks into the background
      nvidia-persistenced
      pid=$(cat /var/run/nvidia-persistenced/nvidia-persistenced.pid)
      if test -e /setup.sh; then sh -e /setup.sh; fi
      echo the GPUs are set up
      while kill -0 "$pid"; do sleep 2; done
      echo nvidia-persistenced has stopped
  - name: fabric-manager
    devices: ["pci:v000010DEd*bc06sc80*"] # NVSwitch; on other machines the fabric manager exits with an error
    admin: true
    ready: Successfully configured all the available
    run: |
      test -e /bin/nv-fabricmanager || { echo "this machine has NVSwitches; build the extension with the fabric manager"; exit 1; }
      nv-fabricmanager -c /usr/share/nvidia/nvswitch/fabricmanager.cfg
