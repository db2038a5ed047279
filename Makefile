# Runink. `make help` lists the targets; every one works from a fresh clone.
SHELL := /bin/bash
.DEFAULT_GOAL := help
export PATH := $(CURDIR)/build/bin:$(PATH)

# Versions of the tools that only developers need.
BUF := github.com/bufbuild/buf/cmd/buf@v1.75.0
PROTOC_GEN_GO := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
PROTOC_GEN_GO_GRPC := google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.0
GRPC_GATEWAY := github.com/grpc-ecosystem/grpc-gateway/v2
GRPC_GATEWAY_VERSION := v2.32.0
GOFUMPT := mvdan.cc/gofumpt@v0.12.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.1.4

# With gRPC's tracing, which nothing here uses, the linker keeps every exported method of every type: a sixth of
# the program of a node.
TAGS := grpcnotrace

# Everything is compiled one way, without cgo, paths and debugging information, as what ships is: what one target
# compiled, the others find in Go's cache. Debugging information would take a seventh of the compiler's time.
export CGO_ENABLED := 0
export GOFLAGS := $(strip $(GOFLAGS) -trimpath -gcflags=all=-dwarf=false -tags=$(TAGS))

# Nothing that is run from here asks a cloud's machine for its credentials.
export AWS_EC2_METADATA_DISABLED := true

# One static binary, the same bytes from the same source wherever it is built. With GOGC, the compiler takes a
# fifth more memory and a tenth less time.
GOBUILD := CGO_ENABLED=0 GOGC=400 go build -tags=$(TAGS) -trimpath -gcflags=all=-dwarf=false -buildvcs=false -ldflags "-s -w -buildid="

.PHONY: help
help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

include tools/servers/servers.mk

# Debian packages, beside Go, git, gcc and make: for booting machines in QEMU, for writing media, and for the tests.
QEMU_PACKAGES := qemu-system-x86 xz-utils
MEDIA_PACKAGES := xorriso mtools grub-common grub-pc-bin grub-efi-amd64-bin ipxe
TEST_PACKAGES := curl iproute2 nftables e2fsprogs wireguard-tools wireguard-go ovmf swtpm sbsigntool dosfstools ipxe-qemu debootstrap squashfs-tools cryptsetup-bin skopeo strace \
  slurmctld slurmd slurmdbd slurm-client munge \
  bash-completion zsh fish jq python3-minimal snakemake toil mpich netpipe-mpich2 netpipe-openmpi openipmi redfishtool qemu-system-arm qemu-efi-aarch64 libelf1 ibverbs-providers

# Node comes with npm, except Debian's, whose npm conflicts with the Node packages of others.
NPM := $$(command -v npm >/dev/null || echo nodejs npm)

.PHONY: setup
setup: ## install all that the tests need (Debian packages, Go modules, servers)
	tools/setup.sh $(QEMU_PACKAGES) $(MEDIA_PACKAGES) $(TEST_PACKAGES) $(SERVER_PACKAGES) $(NPM)
	go mod download
	cd examples/flights && go mod download
	@$(MAKE) --no-print-directory $(SERVERS) tools/duckdb/node_modules

# The OpenID provider, the type checker and DuckDB come from npm. None of their packages has to run anything when it is installed.
tools/servers/oidcprovider/node_modules tools/typecheck/node_modules tools/duckdb/node_modules: %/node_modules: %/package-lock.json
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund
	@touch $@

.PHONY: runink
runink: ## build only the command bin/runink, which runs pipelines over files on this machine
	$(GOBUILD) -o bin/ ./cmd/runink

# One call of go builds all programs, so that it links one while it compiles the next. It names each by its folder.
TOOLS := ./tools/image ./tools/qemucluster
NAME_TOOLS := mv bin/image bin/runink-image && mv bin/qemucluster bin/qemu-cluster

# For build, image, metal and package: amd64 or arm64. What is for another architecture than this machine's has folders of its own.
HOST_ARCH := $(if $(filter aarch64,$(shell uname -m)),arm64,amd64)
ARCH := $(HOST_ARCH)
OTHER_ARCH := $(filter-out $(HOST_ARCH),$(ARCH))
NODE_BIN := bin$(OTHER_ARCH:%=/linux-%)

.PHONY: build
build: ## build bin/runink, the engines of slices and the developers' programs
	@mkdir -p bin
	$(GOBUILD) -o bin/ ./cmd/... ./tools/testall $(TOOLS)
	$(NAME_TOOLS)
	tools/packages/slurm-links.sh bin/slurm ..
	$(if $(OTHER_ARCH),GOARCH=$(ARCH) $(GOBUILD) -o $(NODE_BIN)/ ./cmd/...)

WRITE_IMAGE := bin/runink-image -binary $(NODE_BIN)/runink-node -engine $(NODE_BIN)/runink-engine -arch $(ARCH)

.PHONY: image
image: build ## build kernel, initramfs and manifest into build/image; with ARCH=arm64 into build/image-arm64
	$(WRITE_IMAGE) -out build/image$(OTHER_ARCH:%=-%)

.PHONY: man
man: build ## write the man pages into build/man, dated by the commit
	SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct) bin/runink man build/man

.PHONY: package
package: ## write a .deb and a .tar.gz into build/package
	tools/packages/package.sh $(ARCH)

.PHONY: metal
metal: build ## build the image for any machine, with drivers by device alias, into build/metal
	$(WRITE_IMAGE) -kind metal -firmware '$(FIRMWARE)' -out build/metal$(OTHER_ARCH:%=-%)

# For `make iso` and `make disk`: what the node is, as `runink token create -q` prints it. Without
# it the menu entry is edited at boot, or the node is told by another way (docs/operate/boot.md).
WORDS ?=

.PHONY: iso
iso: metal ## build build/runink.iso: boots as CD and as disk, by BIOS and by UEFI
	bin/runink-image iso $(WORDS)

.PHONY: disk
disk: metal ## build build/runink-disk.img: a whole disk, with a partition for the node's state
	bin/runink-image disk $(WORDS)

NODES ?= 3

IMAGE_PROGRAMS := ./cmd/runink-node ./cmd/runink-engine ./cmd/runink-engine-net ./cmd/runink-job ./tools/image
HOST_PROGRAMS := ./cmd/runink ./tools/qemucluster

# Downloads and writing the image leave processors idle, so something is compiled beside each.
.PHONY: qemu-cluster
qemu-cluster: ## boot NODES=3 appliance nodes in QEMU, run the example, leave the cluster up
	$(GOBUILD) net/http go/types & trap wait EXIT; tools/setup.sh $(QEMU_PACKAGES) && go list -deps $(IMAGE_PROGRAMS) $(HOST_PROGRAMS) >/dev/null
	$(GOBUILD) -o bin/ $(IMAGE_PROGRAMS)
	mv bin/image bin/runink-image
	$(WRITE_IMAGE) -out build/image & trap wait EXIT; $(GOBUILD) -o bin/ $(HOST_PROGRAMS) && wait $$!
	mv bin/qemucluster bin/qemu-cluster
	@exec bin/qemu-cluster up -nodes $(NODES)

.PHONY: qemu-jobs
qemu-jobs: ## give the nodes of qemu-cluster a system, and run a first batch job there; as root
	tools/setup.sh squashfs-tools python3-minimal mawk nfs-ganesha nfs-ganesha-vfs
	@test -x bin/qemu-cluster || $(GOBUILD) -o bin/qemu-cluster ./tools/qemucluster
	@exec bin/qemu-cluster jobs

.PHONY: qemu-down
qemu-down: ## end the cluster that qemu-cluster left up
	@test -x bin/qemu-cluster || $(GOBUILD) -o bin/qemu-cluster ./tools/qemucluster
	@exec bin/qemu-cluster down

.PHONY: example-shop
example-shop: setup $(if $(filter 0,$(NODES)),build,image) ## run examples/shop with S3, PostgreSQL and Kafka, here and on NODES=3 machines; NODES=0: only here
	$(GOBUILD) -o bin/example-shop ./tools/qemucluster/shop
	@exec bin/example-shop -nodes $(NODES)

.PHONY: example-auction
example-auction: setup $(if $(filter 0,$(NODES)),build,image) ## count a stream of bids on NODES=3 machines, kill one, and replace the pipeline; NODES=0: here
	$(GOBUILD) -o bin/example-auction ./tools/qemucluster/auction
	@exec bin/example-auction -nodes $(NODES)

# For `make example-tickets`: a CSV file, or an object such as s3://support/tickets.csv. Default: the example's own file.
TICKETS ?=

.PHONY: example-tickets
example-tickets: build ## run examples/tickets: a model labels support tickets on a cluster of one node; TICKETS=FILE or s3://…
	@$(GOBUILD) -o bin/example-tickets ./tools/exampletickets
	@exec bin/example-tickets -tickets '$(TICKETS)'

# Flags for the program behind dev, bench and the targets of tests. ARGS=-help lists them.
ARGS ?=

.PHONY: dev
dev: build ## run the example on a cluster of one node on this host, until Ctrl-C; ARGS=-once, ARGS=-help
	@$(GOBUILD) -o build/bin/runink-dev ./tools/dev
	@exec build/bin/runink-dev $(ARGS)

# The peers of `make bench`, from Debian, npm and conda-forge. Debian starts etcd, munge and Slurm as
# services when it installs them; the benchmarks start their own.
BENCH_PACKAGES := miller bubblewrap runc crun etcd-server slurmctld slurmd slurm-client munge nftables qperf time default-jre-headless
POLARS := polars=1.44.2
FLINK := apache-flink=2.1.0

.PHONY: bench-setup
bench-setup: ## install the peers that bench compares with; Polars and Flink need micromamba
	tools/setup.sh $(BENCH_PACKAGES) $(NPM)
	@$(MAKE) --no-print-directory tools/duckdb/node_modules
	@if command -v micromamba >/dev/null; then $(MAKE) --no-print-directory build/bench/polars bench-flink; \
	  else echo "Polars and Flink come from conda-forge: without micromamba the benchmarks leave Polars out, and the group streams fails"; fi

build/bench/polars:
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge $(POLARS)

.PHONY: bench-flink
bench-flink: build/bench/flink ## install only Flink, the peer of the benchmarks of streams (1.1 GB); needs micromamba and Java

build/bench/flink:
	@command -v micromamba >/dev/null || { echo "Flink comes from conda-forge: install micromamba first"; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge $(FLINK)

.PHONY: bench
bench: build ## measure against the peers; ARGS="-only rows,launch", ARGS=-quick
	@$(GOBUILD) -o build/bin/bench ./tools/bench
	@exec build/bin/bench $(ARGS)

# When the time budget of `make test` began to run. .ci/run sets it to its own start.
BEGAN ?= $(shell date +%s)
BEGAN := $(BEGAN)

.PHONY: test
test: may-test setup image metal ## run the quick tests, the race detector, and long tests up to 40 minutes; as root
	@exec bin/testall -began $(BEGAN) $(ARGS)

.PHONY: test-quick
test-quick: may-test setup image ## run the quick tests of every package; as root
	@exec bin/testall -parts unit $(ARGS)

.PHONY: test-all
test-all: may-test setup image metal ## run every test; in parts with ARGS="-parts unit,race" or ARGS="-parts cluster -run media"
	@exec bin/testall -long all $(ARGS)

FAULTS ?= 1000
SEED ?= $(shell date +%s)

.PHONY: soak
soak: soak-streams ## disturb a cluster of three nodes FAULTS times, by SEED, and look for what was lost
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) go test -tags cluster,$(TAGS) ./tools/e2e/processes -run '^TestDisturbedProcesses$$' -v -timeout 24h

CHECKPOINTS ?= 10000

.PHONY: soak-streams
soak-streams: setup build ## disturb a stream FAULTS times, by SEED, and see that nothing grows over CHECKPOINTS=10000 checkpoints
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) RUNINK_CHECKPOINTS=$(CHECKPOINTS) \
		go test -p 1 -tags cluster,$(TAGS) ./controlplane/apiserver ./tools/e2e/processes -run '^Test(ManyStreams|DisturbedStream|ManyCheckpoints)$$' -v -timeout 24h

.PHONY: soak-machines
soak-machines: FAULTS := 50
soak-machines: image ## the same with three virtual machines; FAULTS=50 unless set
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) go test -tags cluster,$(TAGS) ./tools/e2e -run '^TestDisturbedMachines$$' -v -timeout 24h

KILLS ?= 200

.PHONY: soak-publishers
soak-publishers: setup ## kill the publisher of each connector KILLS times, by SEED, and look for rows that are lost or double
	RUNINK_KILLS=$(KILLS) RUNINK_SEED=$(SEED) go test ./cmd/runink-connect-... -run '^(TestServer|TestPostgresServer|TestKilled)$$/^killed' -v -p 1 -timeout 24h

TRIALS ?= 100000

.PHONY: soak-results
soak-results: tools/duckdb/node_modules ## compare TRIALS=100000 random pipelines with DuckDB, by SEED
	RUNINK_TRIALS=$(TRIALS) RUNINK_SEED=$(SEED) go test ./tools/differential -run '^TestAgainstDuckDB$$' -count=1 -v -timeout 24h

# Whoever may not is told now, not after minutes of building.
.PHONY: may-test
may-test:
	@mkdir -p bin
	@$(GOBUILD) -o bin/testall ./tools/testall
	@bin/testall -check

# With all tags every file is checked: none is built only without a tag.
ALLTAGS := -tags vm,cluster,bench,$(TAGS)

.PHONY: check
check: build/bin/gofumpt build/bin/staticcheck tools/typecheck/node_modules generated ## gofumpt, vet, staticcheck, types of JavaScript, import matrix, generated code, licences, known vulnerabilities
	@echo "== gofumpt"; out=$$(git ls-files '*.go' | grep -vE '\.pb(\.gw)?\.go$$' | xargs gofumpt -l); \
	  if [ -n "$$out" ]; then echo "not formatted:"; echo "$$out"; exit 1; fi
	@if git grep -n -E '^//go:build.*!' -- '*.go'; then echo "these are not checked with all tags"; exit 1; fi
	@echo "== vet"; go vet $(ALLTAGS) ./...
	@cd examples/flights && go vet ./...
	@echo "== staticcheck"; staticcheck $(ALLTAGS) ./...
	@echo "== types of JavaScript"; tools/typecheck/node_modules/.bin/tsc -p tools/typecheck
	@echo "== import matrix"; go test -run TestImportMatrix ./tools/rooms
	@echo "== licences"; go run ./tools/licences
	@echo "== known vulnerabilities"; tools/vulncheck.sh $(GOVULNCHECK)

.PHONY: generated
generated: generate ## generate again and compare with what is committed
	@git diff --exit-code -- api || { echo "generated code differs: commit what 'make generate' wrote"; exit 1; }

.PHONY: generate
generate: build/bin/buf build/bin/protoc-gen-go build/bin/protoc-gen-go-grpc build/bin/protoc-gen-grpc-gateway build/bin/protoc-gen-openapiv2 ## write generated code again
	go run ./tools/protodeps build
	buf lint
	buf generate
	go run ./tools/openapi build/openapi/runink.swagger.json api/runink/v1/openapi.json

build/bin/buf:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(BUF)
build/bin/protoc-gen-go:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(PROTOC_GEN_GO)
build/bin/protoc-gen-go-grpc:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(PROTOC_GEN_GO_GRPC)
build/bin/protoc-gen-grpc-gateway build/bin/protoc-gen-openapiv2:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(GRPC_GATEWAY)/$(notdir $@)@$(GRPC_GATEWAY_VERSION)
build/bin/gofumpt:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(GOFUMPT)
build/bin/staticcheck:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(STATICCHECK)
