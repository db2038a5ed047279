name: hello
build: |
  make -s -C "$KERNEL_BUILD" M="$PWD" modules
  mkdir "$FIRMWARE/hello"
  echo from the firmware >"$FIRMWARE/hello/text.bin"
  printf '#!/bin/sh\ncat /dev/hello1\n' >"$GPU/hello-smi"
  chmod +x "$GPU/hello-smi"
drivers: [hello greeting=greetings]
device_files:
  - {name: hello, major: hello, count: 2}
