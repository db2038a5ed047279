# Runink. `make help` lists the targets; all of them work from a fresh clone.
SHELL := /bin/bash
.DEFAULT_GOAL := help
export PATH := $(CURDIR)/build/bin:$(PATH)

# Versions of the tools that only developers need.
BUF := github.com/bufbuild/buf/cmd/buf@v1.76.0
PROTOC_GEN_GO := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
PROTOC_GEN_GO_GRPC := google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2
GRPC_GATEWAY := github.com/grpc-ecosystem/grpc-gateway/v2
GRPC_GATEWAY_VERSION := v2.35.0
GOFUMPT := mvdan.cc/gofumpt@v0.12.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
APIDIFF := golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0

# Disable gRPC's tracing, which we do not use. It forces the linker to keep every exported method of every type,
# which accounts for a sixth of the node binary.
TAGS := grpcnotrace

# Compile everything with the release settings (no cgo, trimmed paths, no debug information), so that all targets
# share Go's build cache. Debug information would take a seventh of the compile time.
export CGO_ENABLED := 0
export GOFLAGS := $(strip $(GOFLAGS) -trimpath -gcflags=all=-dwarf=false -tags=$(TAGS))

# Stop anything that make runs from fetching credentials from the EC2 metadata service.
export AWS_EC2_METADATA_DISABLED := true

# Builds static, reproducible binaries. With this GOGC, the compiler uses a fifth more memory and a tenth less time.
GOBUILD := CGO_ENABLED=0 GOGC=400 go build -tags=$(TAGS) -trimpath -gcflags=all=-dwarf=false -buildvcs=false -ldflags "-s -w -buildid="

.PHONY: help
help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

include tools/servers/servers.mk

# Debian packages needed in addition to Go, Node.js, git, gcc and make: to boot machines in QEMU, write media and run the tests.
QEMU_PACKAGES := qemu-system-x86 xz-utils
MEDIA_PACKAGES := xorriso mtools grub-common grub-pc-bin grub-efi-amd64-bin ipxe
TEST_PACKAGES := curl iproute2 nftables e2fsprogs wireguard-tools wireguard-go ovmf swtpm sbsigntool dosfstools ipxe-qemu debootstrap squashfs-tools cryptsetup-bin skopeo strace \
  slurmctld slurmd slurmdbd slurm-client munge openssh-client \
  bash-completion rpm zsh fish neovim jq python3-minimal snakemake toil mpich netpipe-mpich2 netpipe-openmpi openipmi redfishtool qemu-system-arm qemu-efi-aarch64 libelf1 ibverbs-providers

# Installing packages uses one CPU, so the servers that are written in Go are built meanwhile.
.PHONY: setup
setup: ## install everything the tests need (Debian packages, Go modules, servers)
	(go mod download && $(MAKE) --no-print-directory $(filter build/bin/%,$(SERVERS))) & trap wait EXIT; \
	  tools/setup.sh $(QEMU_PACKAGES) $(MEDIA_PACKAGES) $(TEST_PACKAGES) $(SERVER_PACKAGES) && wait $$!
	cd examples/flights && go mod download
	@$(MAKE) --no-print-directory $(SERVERS) tools/duckdb/node_modules
	@if command -v micromamba >/dev/null; then $(MAKE) --no-print-directory build/deltalake build/iceberg build/postgres build/python build/dbt build/pypdf; fi

# The OpenID provider, the type checker and DuckDB come from npm. None of their packages needs install scripts.
tools/servers/oidcprovider/node_modules tools/typecheck/node_modules tools/duckdb/node_modules editors/vscode/node_modules: %/node_modules: %/package-lock.json
	@command -v npm >/dev/null || { echo "$@ comes from npm: install Node.js 26 first" >&2; exit 1; }
	cd $(@D) && npm ci --engine-strict --ignore-scripts --no-audit --no-fund
	@touch $@

.PHONY: runink
runink: ## build only bin/runink and bin/runink-sql, which are enough for pipelines and queries on local files
	$(GOBUILD) -o bin/ ./cmd/runink ./cmd/runink-sql

# A single go command builds all binaries, so that linking overlaps with compiling. It names each after its directory.
TOOLS := ./tools/image ./tools/qemucluster
NAME_TOOLS := mv bin/image bin/runink-image && mv bin/qemucluster bin/qemu-cluster

# For build, image, metal and package: amd64 or arm64. Cross-compiled output goes to separate directories.
HOST_ARCH := $(if $(filter aarch64,$(shell uname -m)),arm64,amd64)
ARCH := $(HOST_ARCH)
OTHER_ARCH := $(filter-out $(HOST_ARCH),$(ARCH))
NODE_BIN := bin$(OTHER_ARCH:%=/linux-%)

.PHONY: build
build: ## build bin/runink, the slice engines and the developer tools
	@mkdir -p bin
	$(GOBUILD) -o bin/ ./cmd/... ./tools/testall $(TOOLS)
	$(NAME_TOOLS)
	tools/packages/slurm-links.sh bin/slurm ..
	$(if $(OTHER_ARCH),GOARCH=$(ARCH) $(GOBUILD) -o $(NODE_BIN)/ ./cmd/...)

WRITE_IMAGE := bin/runink-image -binary $(NODE_BIN)/runink-node -engine $(NODE_BIN)/runink-engine -arch $(ARCH)

.PHONY: image
image: build ## build the kernel, initramfs and manifest in build/image; with ARCH=arm64, in build/image-arm64
	$(WRITE_IMAGE) -out build/image$(OTHER_ARCH:%=-%)

.PHONY: man
man: build ## write the man pages to build/man, with the commit's date
	SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct) bin/runink man build/man

.PHONY: site
site: ## build the documentation site, with navigation and search, in build/site
	tools/setup.sh mkdocs mkdocs-material
	PYTHONDONTWRITEBYTECODE=1 mkdocs build --config-file tools/site/mkdocs.yml

.PHONY: package
package: ## write a .deb, an .rpm and a .tar.gz to build/package
	tools/packages/package.sh $(ARCH)

.PHONY: metal
metal: build ## build the bare-metal image, which loads drivers by device alias, in build/metal
	$(WRITE_IMAGE) -kind metal -firmware '$(FIRMWARE)' -out build/metal$(OTHER_ARCH:%=-%)

# For `make iso` and `make disk`: the node's kernel arguments, as printed by `runink token create -q`.
# If empty, edit the menu entry at boot or configure the node another way (docs/operate/kernel-arguments.md).
WORDS ?=

.PHONY: iso
iso: metal ## build build/runink.iso, which boots as a CD or a disk, with BIOS or UEFI
	bin/runink-image iso $(WORDS)

.PHONY: disk
disk: metal ## build build/runink-disk.img, a full disk image with a partition for the node's state
	bin/runink-image disk $(WORDS)

NODES ?= 3

IMAGE_PROGRAMS := ./cmd/runink-node ./cmd/runink-engine ./cmd/runink-engine-net ./cmd/runink-job ./tools/image
HOST_PROGRAMS := ./cmd/runink ./cmd/runink-sql ./tools/qemucluster

# Downloading and writing the image leave the CPUs idle, so a compile runs in parallel with each.
.PHONY: qemu-cluster
qemu-cluster: ## boot NODES=3 appliance nodes in QEMU, run the example and leave the cluster running
	$(GOBUILD) net/http go/types & trap wait EXIT; tools/setup.sh $(QEMU_PACKAGES) && go list -deps $(IMAGE_PROGRAMS) $(HOST_PROGRAMS) >/dev/null
	$(GOBUILD) -o bin/ $(IMAGE_PROGRAMS)
	mv bin/image bin/runink-image
	$(WRITE_IMAGE) -out build/image & trap wait EXIT; $(GOBUILD) -o bin/ $(HOST_PROGRAMS) && wait $$!
	mv bin/qemucluster bin/qemu-cluster
	@exec bin/qemu-cluster up -nodes $(NODES)

.PHONY: qemu-jobs
qemu-jobs: ## set up a root file system on the qemu-cluster nodes and run a first batch job; needs root
	tools/setup.sh squashfs-tools python3-minimal mawk nfs-ganesha nfs-ganesha-vfs
	@test -x bin/qemu-cluster || $(GOBUILD) -o bin/qemu-cluster ./tools/qemucluster
	@exec bin/qemu-cluster jobs

.PHONY: qemu-down
qemu-down: ## stop the cluster that qemu-cluster started
	@test -x bin/qemu-cluster || $(GOBUILD) -o bin/qemu-cluster ./tools/qemucluster
	@exec bin/qemu-cluster down

.PHONY: example-shop
example-shop: setup $(if $(filter 0,$(NODES)),build,image) ## run examples/shop with S3, PostgreSQL and Kafka, locally and on NODES=3 machines; NODES=0: locally only
	$(GOBUILD) -o bin/example-shop ./tools/qemucluster/shop
	@exec bin/example-shop -nodes $(NODES)

.PHONY: example-auction
example-auction: setup $(if $(filter 0,$(NODES)),build,image) ## count a stream of bids on NODES=3 machines, kill one, and replace the pipeline; NODES=0: run locally
	$(GOBUILD) -o bin/example-auction ./tools/qemucluster/auction
	@exec bin/example-auction -nodes $(NODES)

.PHONY: example-revenue
example-revenue: setup $(if $(filter 0,$(NODES)),build,image) ## follow a database into PostgreSQL and Iceberg on NODES=3 machines, kill one, and add a column; NODES=0: run locally
	$(GOBUILD) -o bin/example-revenue ./tools/qemucluster/revenue
	@exec bin/example-revenue -nodes $(NODES)

# For `make example-tickets`: a CSV file, or an object such as s3://support/tickets.csv. Default: the example's own file.
TICKETS ?=

.PHONY: example-tickets
example-tickets: build ## run examples/tickets: a model labels support tickets on a single-node cluster; TICKETS=FILE or s3://…
	@$(GOBUILD) -o bin/example-tickets ./tools/exampletickets
	@exec bin/example-tickets -tickets '$(TICKETS)'

# Flags for the tool that the dev, bench and test targets run. ARGS=-help lists them.
ARGS ?=

.PHONY: dev
dev: build ## run the example on a local single-node cluster until Ctrl-C; ARGS=-once, ARGS=-help
	@$(GOBUILD) -o build/bin/runink-dev ./tools/dev
	@exec build/bin/runink-dev $(ARGS)

# The peers that `make bench` compares against, from Debian, npm and conda-forge. Debian starts etcd, munge and
# Slurm as services when it installs them, but the benchmarks start their own instances.
BENCH_PACKAGES := miller bubblewrap runc crun etcd-server slurmctld slurmd slurm-client munge nftables qperf time default-jre-headless
POLARS := polars=1.44.2
FLINK := apache-flink=2.1.0
SPARK := python=3.11 pyspark=4.1.2 openjdk=21.0.10

.PHONY: bench-setup
bench-setup: ## install the peers that bench compares against; Polars, Spark and Flink need micromamba
	tools/setup.sh $(BENCH_PACKAGES)
	@$(MAKE) --no-print-directory tools/duckdb/node_modules
	@if command -v micromamba >/dev/null; then $(MAKE) --no-print-directory build/python build/bench/polars bench-spark bench-flink; \
	  else echo "Polars, Spark and Flink come from conda-forge: without micromamba the benchmarks skip Polars and Spark, and the streams and python groups fail"; fi

build/bench/polars:
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge $(POLARS)

.PHONY: bench-spark
bench-spark: build/bench/spark ## install only Spark, the peer for the scaling benchmarks (1.6 GB); needs micromamba

build/bench/spark:
	@command -v micromamba >/dev/null || { echo "Spark comes from conda-forge: install micromamba first"; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge $(SPARK)

.PHONY: bench-flink
bench-flink: build/bench/flink ## install only Flink, the peer for the streaming benchmarks (1.1 GB); needs micromamba and Java

build/bench/flink:
	@command -v micromamba >/dev/null || { echo "Flink comes from conda-forge: install micromamba first"; exit 1; }
	micromamba create -y -q -p $(CURDIR)/$@ -c conda-forge $(FLINK)

.PHONY: bench
bench: build ## run the benchmarks against the peers; ARGS="-only rows,launch", ARGS=-quick
	@$(GOBUILD) -o build/bin/bench ./tools/bench
	@exec build/bin/bench $(ARGS)

# Start of the time budget of `make test`. .ci/run sets it to its own start time.
BEGAN ?= $(shell date +%s)
BEGAN := $(BEGAN)

# With a fixed seed, a property test fails only because of the change under test. soak-properties tries other seeds.
test test-short test-quick: export RAPID_SEED ?= 1

# testall runs `make setup`, `make image` and `make metal` when it reaches a test that needs them.
.PHONY: testall
testall:
	$(GOBUILD) -o bin/ ./tools/testall

.PHONY: test
test: testall ## run the short tests, and then as many others as end within 70 minutes; needs root
	@exec bin/testall -began $(BEGAN) -budget 70m $(ARGS)

.PHONY: test-short
test-short: testall ## run `go test -short ./...`; root runs it as a user who has only Go; ARGS="./qemu ./agent/..." selects packages
	@exec bin/testall -parts short $(ARGS)

.PHONY: test-quick
test-quick: testall ## run the short and the quick tests of every package; needs root
	@exec bin/testall -parts short,quick $(ARGS)

.PHONY: test-all
test-all: testall ## run every test; select parts with ARGS="-parts quick,race" or ARGS="-parts cluster -run media"
	@exec bin/testall $(ARGS)

FAULTS ?= 1000
SEED ?= $(shell date +%s)

.PHONY: soak
soak: soak-simulation soak-projects soak-repairs soak-streams ## inject FAULTS faults into a three-node cluster and check for data loss; SEED sets the seed
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) go test -tags cluster,$(TAGS) ./tools/e2e/processes -run '^TestProcessClusterUnderFaults$$' -v -timeout 24h

SEEDS ?= 400

.PHONY: soak-simulation
soak-simulation: ## simulate SEEDS=400 clusters under faults, with consecutive seeds from SEED
	RUNINK_SEEDS=$(SEEDS) RUNINK_SEED=$(SEED) go test ./tools/testcluster/simulation -run '^TestSeeds$$' -count=1 -v -timeout 24h

.PHONY: soak-projects
soak-projects: ## simulate SEEDS=400 random projects under faults, and compare their tables with a rebuild
	RUNINK_SEEDS=$(SEEDS) RUNINK_SEED=$(SEED) go test ./tools/testcluster/simulation -run '^TestProjectsUnderFaults$$' -count=1 -v -timeout 24h

.PHONY: soak-repairs
soak-repairs: ## simulate SEEDS=400 clusters under lasting faults, and carry out the repairs that doctor names
	RUNINK_ROUNDS=10 RUNINK_SEEDS=$(SEEDS) RUNINK_SEED=$(SEED) go test ./tools/testcluster/simulation \
		-run '^Test(LastingFaults|SpareReplacesAVoter|WorkersReturn|YearsPass)$$' -count=1 -v -timeout 24h

CHECKS ?= 2000

.PHONY: soak-properties
soak-properties: may-test setup image ## try CHECKS=2000 cases in each property test; SEED sets the seed
	RAPID_CHECKS=$(CHECKS) RAPID_SEED=$(SEED) go test -count=1 -timeout 24h \
		$$(git grep -l pgregory.net/rapid -- '*_test.go' | xargs dirname | sort -u | sed 's,^,./,')

CHECKPOINTS ?= 10000

.PHONY: soak-streams
soak-streams: setup build ## inject FAULTS faults into a stream and check for leaks over CHECKPOINTS=10000 checkpoints; SEED sets the seed
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) RUNINK_CHECKPOINTS=$(CHECKPOINTS) \
		go test -p 1 -tags cluster,$(TAGS) ./controlplane/services/streams ./tools/e2e/processes -run '^Test(ManyStreams|StreamUnderFaults|ManyCheckpoints)$$' -v -timeout 24h

.PHONY: soak-machines
soak-machines: FAULTS := 50
soak-machines: image ## like soak, with three virtual machines; FAULTS defaults to 50
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) go test -tags cluster,$(TAGS) ./tools/e2e -run '^TestMachineClusterUnderFaults$$' -v -timeout 24h

.PHONY: soak-staging
soak-staging: FAULTS := 10000
soak-staging: setup ## inject FAULTS=10000 failures into runs with staged sinks, and check their rows and leftovers; SEED sets the seed
	RUNINK_FAULTS=$(FAULTS) RUNINK_SEED=$(SEED) go test ./connectors/... -run '^TestStagedRuns(IntoTables)?$$' -count=1 -v -p 1 -timeout 24h

KILLS ?= 200

.PHONY: soak-publishers
soak-publishers: setup ## kill each connector's publisher KILLS times and check for lost or duplicated rows; SEED sets the seed
	RUNINK_KILLS=$(KILLS) RUNINK_SEED=$(SEED) go test ./connectors/... -run '^(TestServer|TestPostgresServer|TestKilled)$$/^killed' -v -p 1 -timeout 24h

TRIALS ?= 100000
EXPRESSIONS ?= 1000000
PATHS ?= 20000

.PHONY: soak-results
soak-results: setup ## compare TRIALS=100000 random pipelines, EXPRESSIONS=1000000 SQL expressions and PATHS=20000 paths with DuckDB; SEED sets the seed
	RUNINK_TRIALS=$(TRIALS) RUNINK_SEED=$(SEED) go test ./tools/differential -run '^Test(AgainstDuckDB|EachRuleOff)$$' -count=1 -v -timeout 24h
	RUNINK_TRIALS=600 RUNINK_SEED=$(SEED) go test ./pipeline/tasks -run '^TestSkewedKeys$$' -count=1 -timeout 24h
	RUNINK_CASES=$(EXPRESSIONS) RUNINK_SEED=$(SEED) go test ./tools/differential/matrix -run '^TestMatrix$$' -count=1 -v -timeout 24h
	RUNINK_CASES=$$(($(EXPRESSIONS) / 5)) RUNINK_SEED=$(SEED) go test ./tools/differential/matrix -run '^TestPostgresDialect$$' -count=1 -v -timeout 24h
	test $(PATHS) = 0 || $(MAKE) --no-print-directory soak-paths SEED=$(SEED)

.PHONY: soak-paths
soak-paths: setup build/records ## send every type through every source, sink and step, then PATHS=20000 random cases; needs micromamba
	RUNINK_MATCH=. RUNINK_CASES=$(PATHS) RUNINK_SEED=$(SEED) go test ./tools/differential/paths -run '^TestPaths$$' -count=1 -v -timeout 24h

CASES ?= 10000

.PHONY: soak-changes
soak-changes: setup ## compare CASES=10000 random queries over changing tables with PostgreSQL, under kills; SEED sets the seed
	RUNINK_CASES=$(CASES) RUNINK_SEED=$(SEED) go test ./tools/differential/incremental -run '^Test(AgainstPostgres|BadValues)$$' -count=1 -v -timeout 24h

STEPS ?= 20000

.PHONY: soak-lives
soak-lives: setup ## check STEPS=20000 random events in the lives of batch pipelines against a model; SEED sets the seed
	RUNINK_STEPS=$(STEPS) RUNINK_SEED=$(SEED) go test ./tools/differential/life -count=1 -timeout 24h

HISTORIES ?= 2000

.PHONY: soak-markers
soak-markers: ## plant a secret and personal values in HISTORIES=2000 random histories, and search for leaks; SEED sets the seed
	RUNINK_HISTORIES=$(HISTORIES) RUNINK_SEED=$(SEED) go test ./tools/differential/markers -count=1 -timeout 24h

COMMANDS ?= 5000

.PHONY: soak-slurm
soak-slurm: may-test setup ## compare COMMANDS=5000 random Slurm commands with Slurm 24.11; SEED sets the seed
	RUNINK_COMMANDS=$(COMMANDS) RUNINK_SEED=$(SEED) go test -tags cluster,grpcnotrace ./tools/e2e/processes -run '^TestRandomSlurmCommands$$' -count=1 -v -timeout 24h

# Check the user's privileges first, instead of after minutes of building.
.PHONY: may-test
may-test:
	@test "$$(id -u)" = 0 || { echo 'these tests need root: sudo env "PATH=$$PATH" make $(MAKECMDGOALS)' >&2; exit 1; }

# Enabling all tags checks every file, because no file has a negated build constraint.
ALLTAGS := -tags vm,cluster,bench,$(TAGS)

# $(call timed,NAME) precedes a command, and prints its name and its time.
timed = @echo "== $(1)"; TIMEFORMAT='== $(1) took %0lR'; time

.PHONY: check
check: ## gofumpt, vet, staticcheck, JavaScript types, import matrix, vocabulary, generated code, API compatibility, licences, known vulnerabilities
	$(call timed,tools) $(MAKE) --no-print-directory check-tools
	$(call timed,generated code and API) $(MAKE) --no-print-directory generated check-api
	@echo "== gofumpt"; out=$$(git ls-files '*.go' | grep -vE '\.pb(\.gw)?\.go$$' | xargs gofumpt -l); \
	  if [ -n "$$out" ]; then echo "not formatted:"; echo "$$out"; exit 1; fi
	@if git grep -n -E '^//go:build.*!' -- '*.go'; then echo "these files have negated build constraints, so they are not checked"; exit 1; fi
	$(call timed,vet) go vet $(ALLTAGS) ./...
	@cd examples/flights && go vet ./...
	@cd tools/kernels && go vet ./...
	$(call timed,staticcheck) staticcheck $(ALLTAGS) ./...
	@echo "== JavaScript types"; tools/typecheck/node_modules/.bin/tsc -p tools/typecheck
	@tools/typecheck/node_modules/.bin/tsc -p tools/typecheck/vscode.json
	$(call timed,Python) if command -v micromamba >/dev/null; then $(MAKE) --no-print-directory check-python; else echo "skipped: needs micromamba"; fi
	@echo "== import matrix"; go test -vet=off -run TestImportMatrix ./tools/imports
	@echo "== vocabulary"; go test -vet=off -run TestVocabulary ./tools/vocabulary
	@echo "== licences"; go run ./tools/licences
	$(call timed,known vulnerabilities) tools/vulncheck.sh $(GOVULNCHECK)

GENERATORS := build/bin/buf build/bin/protoc-gen-go build/bin/protoc-gen-go-grpc build/bin/protoc-gen-grpc-gateway build/bin/protoc-gen-openapiv2

# npm and micromamba mostly wait for downloads, so the tools that are written in Go are built meanwhile.
.PHONY: check-tools
check-tools:
	@$(MAKE) -s tools/typecheck/node_modules editors/vscode/node_modules $$(command -v micromamba >/dev/null && echo build/python build/dbt) & trap wait EXIT; \
	  $(MAKE) -s build/bin/gofumpt build/bin/staticcheck build/bin/apidiff $(GENERATORS) && wait $$!

.PHONY: check-api
check-api: build/bin/apidiff build/bin/buf ## check that sdk/ and the gRPC API are compatible with the latest release
	tools/released/check-api.sh

PYTHON_SOURCES := clients/python pipeline/execstep examples/classify examples/documents examples/gpu-site tools/bench/workloads/python tools/e2e/imagesteps \
  tools/differential/paths/peers

.PHONY: check-python
check-python: build/python build/dbt ## format, lint and type-check the Python client and Python steps; needs micromamba
	build/python/bin/ruff format --config tools/typecheck/pyproject.toml --no-cache --diff $(PYTHON_SOURCES) clients/dbt
	build/python/bin/ruff check --config tools/typecheck/pyproject.toml --no-cache $(PYTHON_SOURCES) clients/dbt
	build/python/bin/mypy --config-file tools/typecheck/pyproject.toml $(PYTHON_SOURCES)
	MYPYPATH=clients/dbt build/python/bin/mypy --config-file tools/typecheck/pyproject.toml --python-executable build/dbt/bin/python --explicit-package-bases clients/dbt

KERNELS := pipeline/vector/kernel/avx2_amd64

.PHONY: generated
generated: generate ## regenerate code and compare it with the committed files
	@git diff --exit-code -- api $(KERNELS).* || { echo "generated code differs: commit the output of 'make generate'"; exit 1; }

.PHONY: generate
generate: $(GENERATORS) ## regenerate code
	cd tools/kernels && go run . -pkg kernel -out ../../$(KERNELS).s -stubs ../../$(KERNELS).go
	go run ./tools/protodeps build
	buf lint
	buf generate
	go run ./tools/openapi build/openapi/runink.swagger.json api/runink/v1/openapi.json

build/bin/apidiff:
	@mkdir -p build/bin
	GOBIN=$(CURDIR)/build/bin go install $(APIDIFF)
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
