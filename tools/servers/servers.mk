# The servers that tests start, and how `make setup` gets them. The Makefile of the root includes this file.

SERVER_PACKAGES := postgresql-15 mariadb-server-core mariadb-client-core kcat samba nfs-ganesha nfs-ganesha-vfs \
  chromium fonts-dejavu-core prometheus

SERVERS := build/bin/versitygw build/bin/kfake build/bin/nats-server build/bin/collector build/bin/pebble \
  tools/servers/oidcprovider/node_modules

# The S3 server of the tests, from a module of its own.
build/bin/versitygw: tools/servers/versitygw/go.mod
	@mkdir -p build/bin
	cd tools/servers/versitygw && go build -o $(CURDIR)/$@ github.com/versity/versitygw/cmd/versitygw

# The Kafka server of the tests.
build/bin/kfake: tools/servers/kfake/go.mod $(wildcard tools/servers/kfake/*.go)
	@mkdir -p build/bin
	cd tools/servers/kfake && go build -o $(CURDIR)/$@ .

build/bin/nats-server: tools/servers/natsserver/go.mod
	@mkdir -p build/bin
	cd tools/servers/natsserver && go build -o $(CURDIR)/$@ github.com/nats-io/nats-server/v2

# The ACME certificate authority, and its DNS server pebble-challtestsrv.
build/bin/pebble: tools/servers/pebble/go.mod
	@mkdir -p build/bin
	cd tools/servers/pebble && go build -o $(CURDIR)/build/bin/ tool

# The OpenTelemetry collector, which receives Fluent Forward as well.
build/bin/collector: tools/servers/collector/go.mod $(wildcard tools/servers/collector/*.go)
	@mkdir -p build/bin
	cd tools/servers/collector && go build -trimpath -ldflags "-s -w" -o $(CURDIR)/$@ .
