# The servers that tests start, and how `make setup` installs them. The top-level Makefile includes this file.

SERVER_PACKAGES := postgresql-15 mariadb-server-core mariadb-client-core kcat samba nfs-ganesha nfs-ganesha-vfs \
  chromium fonts-dejavu-core prometheus

SERVERS := build/bin/versitygw build/bin/kfake build/bin/nats-server build/bin/collector build/bin/pebble \
  build/bin/slurmclient build/slurm build/sssd tools/servers/oidcprovider/node_modules

# The S3 test server, built from a separate module.
build/bin/versitygw: tools/servers/versitygw/go.mod
	@mkdir -p build/bin
	cd tools/servers/versitygw && go build -o $(CURDIR)/$@ github.com/versity/versitygw/cmd/versitygw

# The Kafka test server.
build/bin/kfake: tools/servers/kfake/go.mod $(wildcard tools/servers/kfake/*.go)
	@mkdir -p build/bin
	cd tools/servers/kfake && go build -o $(CURDIR)/$@ .

# A third-party client of Slurm's REST API.
build/bin/slurmclient: tools/servers/slurmclient/go.mod tools/servers/slurmclient/main.go
	@mkdir -p build/bin
	cd tools/servers/slurmclient && go build -o $(CURDIR)/$@ .

# OpenLDAP and SSSD are only unpacked, because installing them would change the host's name service and PAM.
build/sssd:
	tools/servers/unpack.sh $@ slapd ldap-utils sssd-ldap sssd-tools sssd-dbus libnss-sss dbus-daemon

# Slurm 24.11, from Debian 13.
build/slurm:
	tools/servers/unpack-slurm.sh $@

build/bin/nats-server: tools/servers/natsserver/go.mod
	@mkdir -p build/bin
	cd tools/servers/natsserver && go build -o $(CURDIR)/$@ github.com/nats-io/nats-server/v2

# The ACME certificate authority, and its DNS server pebble-challtestsrv.
build/bin/pebble: tools/servers/pebble/go.mod
	@mkdir -p build/bin
	cd tools/servers/pebble && go build -o $(CURDIR)/build/bin/ tool

# The OpenTelemetry collector, which also receives Fluent Forward.
build/bin/collector: tools/servers/collector/go.mod $(wildcard tools/servers/collector/*.go)
	@mkdir -p build/bin
	cd tools/servers/collector && go build -trimpath -ldflags "-s -w" -o $(CURDIR)/$@ .

.PHONY: test-iceberg
test-iceberg: build/iceberg build/bin/versitygw ## test the Iceberg connector against pyiceberg and a REST catalog; needs micromamba
	go test -count=1 ./connectors/iceberg

build/iceberg:
	@command -v micromamba >/dev/null || { echo "pyiceberg and SeaweedFS come from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.13 pyiceberg=0.11.1 pyarrow sqlalchemy seaweedfs=4.18

build/python:
	@command -v micromamba >/dev/null || { echo "pyarrow comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.13 pyarrow=25.0.0 numpy=2.5.4 pandas mypy=1.20.0 ruff=0.16.9

build/dbt:
	@command -v micromamba >/dev/null || { echo "dbt comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.10 dbt-core=1.11.7 pyarrow

build/pypdf:
	@command -v micromamba >/dev/null || { echo "pypdf comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.13 pypdf=6.14.2

build/records:
	@command -v micromamba >/dev/null || { echo "fastavro and openpyxl come from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.13 fastavro=1.12.1 openpyxl=3.1.5

.PHONY: test-delta
test-delta: build/deltalake build/bin/versitygw ## test the Delta Lake connector against deltalake; needs micromamba
	go test -count=1 ./connectors/delta

build/deltalake:
	@command -v micromamba >/dev/null || { echo "deltalake comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge python=3.12 deltalake=1.5.0 pyarrow

# Test the S3 connector against other servers. `make setup` does not install these: Ceph is large, and Debian has no MinIO.
.PHONY: test-ceph test-minio
test-ceph: build/ceph ## test the S3 connector against Ceph, unpacked into build/
	RUNINK_TEST_S3=ceph go test -count=1 -run '^TestServer$$' ./connectors/s3

test-minio: build/minio ## test the S3 connector against MinIO; needs micromamba
	RUNINK_TEST_S3=minio go test -count=1 -run '^TestServer$$' ./connectors/s3

# Debian has only MariaDB.
.PHONY: test-mysql
test-mysql: build/mysql ## test the MySQL connector against MySQL; needs micromamba
	RUNINK_TEST_MYSQLD=$(CURDIR)/build/mysql/bin/mysqld go test -count=1 ./connectors/mysql

build/mysql:
	@command -v micromamba >/dev/null || { echo "MySQL comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge mysql-server=9.6.0

build/postgres:
	@command -v micromamba >/dev/null || { echo "PostgreSQL 18 comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge postgresql=18

build/autofs:
	tools/servers/unpack.sh $@ autofs

build/ceph:
	tools/servers/unpack.sh $@ ceph-base ceph-common ceph-mon ceph-osd radosgw

build/minio:
	@command -v micromamba >/dev/null || { echo "MinIO comes from conda-forge: install micromamba first" >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge minio-server
