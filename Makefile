# Thin targets; what they do is in Go or in scripts/.

# One setting for released and measured builds. With cgo the storage engine keeps
# its blocks outside the garbage collector's heap: a page of 500 cold keys out of
# a million takes 6 ms, without it 20 (BenchmarkPage). It builds and passes
# without cgo too (nocgo).
export CGO_ENABLED ?= 1

SHA     := $(shell git rev-parse --short HEAD 2>/dev/null || echo unknown)
LDFLAGS := -X etcd.alt/api/version.GitSHA=$(SHA)
GO      := go

# The programs run where there is no C library, or another one. Without cgo the Go
# linker makes them static by itself.
ifeq ($(CGO_ENABLED),1)
STATIC := -linkmode external -extldflags -static
endif

# With grpc-go's tracing the linker keeps methods that nothing uses: 7 MB.
TAGS := netgo,osusergo,grpcnotrace

.PHONY: docs-check site help etcd build cross package start deps test race nocgo fuzz policy sim images planted crash archive full fault official mixed failover leases soak conformance console-check oracle bench budget proto lint fmt clean

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 12

BIN ?= bin/
etcd: ## etcd alone, in the folder BIN
	$(GO) build -trimpath -tags $(TAGS) -ldflags "$(LDFLAGS) $(STATIC)" -o $(BIN) ./cmd/etcd

build: etcd ## bin/etcd, bin/etcdctl, bin/etcdutl, with the licences and the list of the modules in them
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags "$(LDFLAGS)" -o bin/ ./cmd/etcdctl ./cmd/etcdutl
	$(GO) run ./scripts/notices bin etcd etcdctl etcdutl

CROSS ?= darwin/amd64 darwin/arm64 windows/amd64
cross: ## the same for other systems: bin/darwin-arm64/etcdctl and so on, for each of CROSS
	@set -e; for target in $(CROSS); do \
		dir=bin/$$(echo $$target | tr / -); echo "$$dir"; mkdir -p $$dir; \
		GOOS=$${target%/*} GOARCH=$${target#*/} CGO_ENABLED=0 $(GO) build -trimpath -ldflags "$(LDFLAGS)" -o $$dir/ ./cmd/etcd ./cmd/etcdctl ./cmd/etcdutl; \
		$(GO) run ./scripts/notices $$dir $$(cd $$dir && ls etcd*); \
	done

PACKAGE ?= bin/package
package: ## the last commit as a Go module: a folder for GOPROXY=file://... and an archive of it, in PACKAGE; then tried out
	$(GO) run ./scripts/module $(PACKAGE)
	MODULE_PACKAGE=$(abspath $(PACKAGE)) $(GO) test ./test/module -count=1 -v

include packaging/packages.mk

start: build ## build, and run a member on 127.0.0.1:2379 with its data in default.etcd
	./bin/etcd

deps: ## install what the tests need (Debian packages)
	./scripts/deps

test: deps lint build ## the quick suite: lint, then every test
	./scripts/test -timeout 20m -- ./...

PACKAGES ?= ./...
race: ## every test under the race detector
	CGO_ENABLED=1 ./scripts/test -race -timeout 20m $(if $(SKIP),-skip '$(SKIP)') -- $(PACKAGES)

nocgo: ## build and test without cgo
	CGO_ENABLED=0 $(GO) build ./...
	CGO_ENABLED=0 ./scripts/test -short -timeout 20m -- $(PACKAGES)

FUZZTIME ?= 15s
fuzz: ## every fuzz target for FUZZTIME
	./scripts/fuzz $(FUZZTIME)

CASES ?= 1000000
policy: ## CASES requests under policies that change, each verdict held against a naive oracle's, from SEED on
	POLICY_CASES=$(CASES) POLICY_SEED=$(SEED) $(GO) test ./internal/machine -run TestRightsAgainstAnOracle -count=1 -v -timeout 10h

SEEDS    ?= 500
CLUSTERS ?= $(SEEDS)
SEED     ?= 1
sim: ## the simulator: SEEDS members alone, CLUSTERS clusters, and as many with old copies, from SEED on
	./scripts/sim $(SEED) $(SEEDS) $(CLUSTERS)

IMAGES ?= 5000
images: ## the disks that IMAGES power cuts leave of a loaded member
	SIM_IMAGES=$(IMAGES) $(GO) test ./test/sim -run TestCrashImages -count=1 -v -timeout 1h

planted: ## the simulator must find the bugs that are planted for it
	./scripts/planted

ROUNDS ?= 100
crash: build ## kill -9 a loaded member, ROUNDS times, and look for lost writes
	CRASH_ROUNDS=$(ROUNDS) $(GO) test ./test/crash -count=1 -v -timeout 2h

full: build ## fill a member's disk, kill it, free space again
	CRASH_FULL_DISK=1 $(GO) test ./test/crash -run Fill -count=1 -v -timeout 20m

FILESYSTEMS ?= xfs btrfs
.PHONY: filesystems
filesystems: build ## a full disk, the tests of the storage, and ROUNDS kills of a loaded member, on each of FILESYSTEMS; needs root
	./scripts/deps filesystems
	@set -e; for type in $(FILESYSTEMS); do echo "== $$type"; \
		CRASH_FILE_SYSTEM=$$type $(GO) test -count=1 ./test/crash -run TestFileSystem; \
		CRASH_ROUNDS=$(ROUNDS) ./scripts/filesystem $$type $(GO) test -count=1 -timeout 2h ./test/crash \
			$(addprefix ./internal/,archive datadir segment space store unlink wal); \
	done

.PHONY: power-cuts
power-cuts: ROUNDS = 20
power-cuts: FILESYSTEMS = ext4 xfs btrfs
power-cuts: build ## ROUNDS power cuts on each of FILESYSTEMS, beside members, a cluster, a restore and conversions; needs root
	./scripts/deps filesystems
	@set -e; for type in $(FILESYSTEMS); do echo "== $$type"; \
		POWER_BIN=$(CURDIR)/bin POWER_FILE_SYSTEM=$$type POWER_ROUNDS=$(ROUNDS) $(GO) test -count=1 -v -timeout 2h ./test/powercut; \
	done

ARCHIVE_KILLS ?= 1000
archive: build ## kill -9 a loaded member ARCHIVE_KILLS times, and compare random revisions from its archive with what clients saw
	ARCHIVE_KILLS=$(ARCHIVE_KILLS) $(GO) test ./test/backup -run Archive -count=1 -v -timeout 3h

MINUTES ?= 10
FAULT_TESTS ?= Faults|Disk
fault: build ## three members and clients under kill -9, stops, cuts and full disks for MINUTES, then locks, leases and users; histories judged (SEED)
	FAULT_MINUTES=$(MINUTES) SEED=$(if $(filter file,$(origin SEED)),,$(SEED)) $(GO) test ./test/fault -run '$(FAULT_TESTS)' -parallel 4 -count=1 -v -timeout 24h

# The official client is a module of its own, so it is a program of its own here.
official: ## the same, asked by the official client
	$(GO) build -C test/conformance -o ../../bin/outside ./outside
	FAULT_CLIENT=$(CURDIR)/bin/outside $(MAKE) fault MINUTES=$(MINUTES) FAULT_TESTS=Faults

mixed: ## clusters with members of the upstream etcd 3.6 or 3.7 that ETCD_PEER names
	$(GO) test ./test/mixed -parallel 3 -count=1 -v -timeout 1h

.PHONY: monitoring-check
monitoring-check: etcd ## a Prometheus beside three members: the dashboard's queries have data, and faults raise the alerts
	./scripts/deps monitoring
	MONITORING_ETCD=$(abspath $(BIN)/etcd) $(GO) test ./test/monitoring -count=1 -v -timeout 2m

KILLS ?= 50
failover: build ## kill the leader KILLS times, and measure how long no write succeeds
	FAILOVER_KILLS=$(KILLS) $(GO) test ./test/fault -run Failover -count=1 -v -timeout 2h

ROUNDS_OF_LEASES ?= 5
leases: build ## kill the leader ROUNDS_OF_LEASES times before leases end, and see when they do
	LEASE_ROUNDS=$(ROUNDS_OF_LEASES) $(GO) test ./test/fault -run Leases -count=1 -v -timeout 1h

.PHONY: clients languages kubernetes
clients: ## one client writes, watches, locks and logs in for MINUTES, while members are killed and cut off; then the same time for clients with caches
	CLIENT_MINUTES=$(MINUTES) SEED=$(if $(filter file,$(origin SEED)),,$(SEED)) $(GO) test ./test/fault -run 'TestClient_UnderFaults|TestLeasing' -count=1 -v -timeout 24h

languages: ## clients in Python and JavaScript against a member
	./scripts/deps languages
	LANGUAGES=1 $(GO) test ./test/languages -count=1 -v -timeout 15m

kubernetes: build ## the API server of Kubernetes on three members, with kills, compactions and a restore
	./scripts/deps kubernetes
	PATH="$$PATH:$(CURDIR)/bin/kubernetes/bin" KUBERNETES=1 $(GO) test ./test/kubernetes -count=1 -v -timeout 15m

CONNS   ?= 1000
STREAMS ?= 100
SOAK_ROUNDS ?= 20
OBJECTS     ?= 4000
soak: ## CONNS connections of STREAMS streams, then SOAK_ROUNDS of a steady load; nothing of them may stay behind
	CONNS=$(CONNS) STREAMS=$(STREAMS) ROUNDS=$(SOAK_ROUNDS) OBJECTS=$(OBJECTS) $(GO) test ./test/soak -count=1 -v -timeout 1h

conformance: ## the official client, etcdctl and Debian's etcd 3.4 against a member, behind the proxy THROUGH (gateway, grpc-proxy) if it is set
	CONFORMANCE_THROUGH=$(THROUGH) ./test/conformance/run ./... -timeout 30m

console-check: KEYS ?= 20000
console-check: etcd ## open each view of the console in Chromium, with a tree of KEYS keys (20000)
	./scripts/deps console
	KEYS=$(KEYS) node --test --test-reporter spec test/console/*.test.mjs

# SEED (random unless it is given), RESTARTS and SHRINK may be set too.
OPS ?= 20000
oracle: ## OPS random operations, answered alike by Debian's etcd 3.4
	OPS=$(OPS) SEED=$(if $(filter file,$(origin SEED)),,$(SEED)) RESTARTS=$(RESTARTS) SHRINK=$(SHRINK) ./test/conformance/run ./oracle -run TestOracle -v -timeout 4h

PEER ?= $(shell command -v etcd)
bench: KEYS ?= 100000
bench: build ## measure beside the etcd binary PEER, with KEYS keys
	$(GO) run ./bench -peer "$(PEER)" -keys $(KEYS)

budget: KEYS ?= 1000000
budget: build ## the same with a million keys; fails when a line of the budget is missed
	$(GO) run ./bench -peer "$(PEER)" -keys $(KEYS) -budget

docs-check: build ## the commands on all pages of the manual, with the built programs
	MANUAL_ALL=1 ./scripts/test -count=1 -v -timeout 30m -- ./test/manual

SITE ?= bin/site
site: ## a site of the manual in the folder SITE; fails if a link is broken
	$(GO) run ./scripts/site $(SITE)

proto: deps ## generate api/**/*.go from the .proto files
	./scripts/proto

lint: ## gofmt, vet, staticcheck, and whether the planted bugs and the tight limits apply
	@out=$$(gofmt -l $$(git ls-files "*.go" | grep -v "\.pb\.go$$")); [ -z "$$out" ] || { echo "gofmt would change:"; echo "$$out"; exit 1; }
	git apply --check test/planted/*.patch
	scripts/tight true
	$(GO) vet ./...
	$(GO) tool staticcheck ./...

fmt: ## format
	gofmt -w $$(git ls-files "*.go" | grep -v "\.pb\.go$$")

clean: ## remove what was built
	rm -rf bin bench/out
