# Targets for developers and CI. They need Go, and compose-test also needs Docker. Nothing is installed: tools
# run through `go run` at a pinned version.

SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := build

# The version comes from the source, so that it is the same with and without make. The commit tells builds apart.
SOURCE_VERSION := $(shell sed -n 's/^var version = "\(.*\)"/\1/p' cmd/holdfast/main.go)

VERSION     ?= $(SOURCE_VERSION)
COMMIT      ?= $(shell git rev-parse HEAD 2>/dev/null)
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
# nomsgpack leaves out gin's MessagePack codec, which Holdfast does not use. Every go command here gets the
# tag, so that builds and tests share compiled packages. The Dockerfile and deploy/tools/release set it too.
GO_TAGS     := nomsgpack
export GOFLAGS += -tags=$(GO_TAGS)
# cgo is off, so that the binary runs on any Linux.
GO_BUILD    := CGO_ENABLED=0 go build -trimpath -ldflags "$(if $(VERSION),-X main.version=$(VERSION)) $(if $(COMMIT),-X main.commit=$(COMMIT))"
# The cluster tests are excluded, because they need the CPUs to themselves. The slowest packages are listed
# first, so that they start first.
UNIT         = $$(go list ./readreplica/edge ./internal/cli/... ./store ./node ./transport ./... | grep -v -e /cluster-tests$$ -e /cluster-tests/sim$$)

# Tests sync thousands of small files, which is slow on a busy disk. So they use /dev/shm if it has 4 GB free,
# unless TMPDIR is set.
IN_MEMORY := $(shell awk '$$2 == "/dev/shm" && $$4 !~ /noexec/ { print $$2 }' /proc/mounts 2>/dev/null | tail -n 1)
IN_MEMORY := $(if $(IN_MEMORY),$(shell df -Pk $(IN_MEMORY) | awk 'NR == 2 && $$4 > 4000000 { print $$6 }'))
test unit-test sim-test cluster-test race race-quick: export TMPDIR := $(or $(TMPDIR),$(IN_MEMORY),/tmp)

# Tests use the same build flags as the binary, so that they share compiled packages with `make build` and
# with the binaries that they build. vet is off because lint runs it. Results are not cached, because most
# tests are randomized.
test unit-test sim-test cluster-test: export CGO_ENABLED := 0
test unit-test sim-test cluster-test: export GOFLAGS += -trimpath -vet=off -count=1

# Tests with real processes are idle half of the time, so run two per CPU.
WAITERS := $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))

# `make sim` runs SEEDS simulated clusters, starting at SEED. A SEED of 0 picks new seeds on every run.
SEEDS ?= 1000
SEED  ?= 0

.PHONY: help build dev test test-long unit-test sim-test sim cluster-test jepsen race race-quick lint bench bench-store bench-scale bench-switchover bench-feed bench-watch bench-backup bench-quotas bench-security bench-idle bench-edges bench-leader bench-peers bench-profile bench-growth peers image-context compose-test clean

help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "%-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/holdfast
	$(GO_BUILD) -o bin/holdfast ./cmd/holdfast

dev: build ## run a three-site cluster on this machine until Ctrl-C; EDGES=n adds edges
	bin/holdfast dev $(if $(EDGES),--edges $(EDGES))

# Many tests mostly wait, so more packages run at once than there are CPUs. Half of the time goes into
# compiling and linking, which are faster with less garbage collection.
test: export GOGC ?= 400
test: ## run the tests that are quick, in at most 8 minutes on two cores
	go test -short -timeout 10m -p $(WAITERS) $(UNIT)
	go test -run '^Test(Sim|Imports_.*|ImportMap_.*)$$' -short ./cluster-tests ./cluster-tests/sim

# Tests with real processes are idle half of the time, but need the CPUs at once otherwise. The simulation
# runs beside them at low priority. Unit tests have real deadlines, so they run afterwards.
test-long: ## run all tests in full, except those with Docker
	nice $(MAKE) --no-print-directory sim-test & rest=$$!; \
	clusters=0; $(MAKE) --no-print-directory cluster-test || clusters=$$?; \
	wait $$rest && exit $$clusters
	$(MAKE) --no-print-directory unit-test
	$(MAKE) --no-print-directory page-test

unit-test: ## run the tests of all packages in full
	go test -timeout 20m -p 4 $(UNIT)

sim-test: ## run several hundred simulated clusters, each with different faults
	go test -timeout 20m ./cluster-tests/sim
	go test -timeout 20m -overlay "$$(go run ./cluster-tests/plant)" -tags $(GO_TAGS),planted -run TestPlanted ./cluster-tests/sim

sim: ## run SEEDS simulated clusters, starting at SEED
	go test -run '^TestSim' -count 1 -timeout 24h -v ./cluster-tests/sim -seeds $(SEEDS) -seed $(SEED) -length 60s | grep -v -e '^=== ' -e '--- PASS: TestSim/'

.PHONY: model-check
model-check: ## verify the models of site promotion, freshness proofs and the lock queue (needs spin and gcc)
	CGO_ENABLED=0 go test -trimpath -count 1 -v ./cluster-tests/models -spin | grep -v '^=== '

cluster-test: ## run clusters of real processes under kills, partitions and pauses
	go test -timeout 16m -parallel $(WAITERS) ./cluster-tests

# Tests of the web UI in Chromium. They are a separate module, and build the binary themselves.
PAGE_TEST = cd cluster-tests/page && CGO_ENABLED=0 TMPDIR=$(or $(TMPDIR),$(IN_MEMORY),/tmp) go test -trimpath -count 1 -timeout 30m
.PHONY: page-test page-test-all pictures
page-test: ## test everyday tasks in the web UI with Chromium
	$(PAGE_TEST)

page-test-all: ## also test every view, failures, operator actions and a million keys in the web UI
	$(PAGE_TEST) -v -all -patience 10m

pictures: ## take the screenshots in docs/images/ui
	$(PAGE_TEST) -run '^(TestEveryView|TestAdmin_EveryView|TestWebUI_Edges)$$' -all -pictures $(CURDIR)/docs/images/ui

HOURS ?= 0
jepsen: image-context ## run every workload under every fault on real processes (about an hour); HOURS=n continues with new seeds
	if docker build -q --target prebuilt -t holdfast:jepsen -f Dockerfile bin/image; then export HOLDFAST_IMAGE=holdfast:jepsen; fi; \
	go test -run '^TestJepsen$$' -count 1 -timeout 0 -v ./cluster-tests -runtime all -rounds 0 -hours $(HOURS) -report $(CURDIR)/bin/jepsen

# The race detector of Go 1.26 can crash if two threads fire the timers of one testing/synctest bubble at once
# (https://go.dev/issue/78156), so tests that may use virtual time get one CPU for each package. The detector
# looks for missing synchronization, and does not need two accesses to be simultaneous.
RACE = go test -race -trimpath -vet=off -cpu 1

race: ## run all tests with the race detector, including the clusters' processes
	$(RACE) -parallel 2 -timeout 45m $(UNIT)
	$(MAKE) --no-print-directory race-sim SEEDS=20
	go test -race -short -timeout 45m ./cluster-tests

race-quick: ## run the race detector on the most concurrent packages
	$(RACE) -parallel 2 -timeout 45m ./readreplica/... ./node/... ./transport ./http/... ./client ./internal/agent ./internal/security/... ./internal/httpwire/multiplex
	$(MAKE) --no-print-directory race-sim SEEDS=8

# The simulation is one package, so it runs as two halves to use a second CPU.
RACE_SIM = $(RACE) -timeout 30m ./cluster-tests/sim -seeds $(SEEDS)
SIM_HALF = '^Test(Progress|Sim)'
.PHONY: race-sim
race-sim:
	$(RACE_SIM) -run $(SIM_HALF) & first=$$!; \
	second=0; $(RACE_SIM) -skip $(SIM_HALF) || second=$$?; \
	wait $$first && exit $$second

.PHONY: docs
docs: monitoring ## regenerate the reference pages, and check all links
	UPDATE_DOCS=1 go test -count 1 -run '^TestReference_' ./command ./http ./internal/agent ./internal/cli/...
	go test -count 1 ./docs

# With the build flags of the tests, the packages are compiled once for both.
lint: export CGO_ENABLED := 0
lint: export GOFLAGS += -trimpath
lint: ## run gofmt, go vet and staticcheck
	@unformatted=$$(gofmt -l .); \
	if [ -n "$$unformatted" ]; then echo "gofmt wants to change:"; echo "$$unformatted"; exit 1; fi
	go vet ./...
	go vet -C cluster-tests/page .
	go vet -C cluster-tests/peers/etcdclient .
	go run $(STATICCHECK) ./...

bench: ## measure the throughput and latency of three voters
	go test -run '^TestMeasure$$' -count 1 -timeout 30m -v ./cluster-tests -measure

bench-store: ## measure time, memory and disk as the store grows to 5,000,000 keys
	go test -run '^TestMeasureStore$$' -count 1 -timeout 3h -v ./cluster-tests -measure

bench-scale: ## measure a voter and a learner with 100,000,000 keys (needs 35 GB of disk space)
	go test -run '^TestMeasureScale$$' -count 1 -timeout 6h -v ./cluster-tests -measure $(SCALE_FLAGS)

bench-switchover: ## measure how long a leadership transfer delays requests
	go test -run '^TestMeasureSwitchover$$' -count 1 -timeout 10m -v ./cluster-tests -measure

bench-feed: ## measure the latency and the idle cost of change streams
	go test -run '^TestMeasureFeed$$' -count 1 -timeout 30m -v ./cluster-tests -measure

bench-watch: ## measure the latency and the cost of blocking queries
	go test -run '^TestMeasureWatch$$' -count 1 -timeout 30m -v ./cluster-tests -measure

bench-backup: ## measure the cost of journals and the speed of restores
	go test -run '^TestMeasureBackup$$' -count 1 -timeout 30m -v ./cluster-tests -measure

.PHONY: bench-send migrate-test
bench-send: ## measure copying and comparing between clusters
	go test -run '^TestMeasureSend$$' -count 1 -timeout 1h -v ./cluster-tests -measure $(SEND_FLAGS)

.PHONY: bench-expiry
bench-expiry: ## measure how 1,000,000 keys that expire together delay other writes
	go test -run '^TestMeasureExpiry$$' -count 1 -timeout 1h -v ./cluster-tests -measure $(EXPIRY_FLAGS)

migrate-test: bin/peers/etcd ## import from and export to a real etcd, and Consul if it is in the PATH
	go test -run '^TestMigrate' -count 1 -timeout 1h -v ./cluster-tests -migrate

bench-quotas: ## measure the cost of quotas, and the effect of one team's heavy use on another
	go test -p 1 -run '^$$' -bench Accounting ./http ./node/internal/ledger
	go test -run '^TestMeasure(Quotas|Neighbors)$$' -count 1 -timeout 20m -v ./cluster-tests -measure

.PHONY: bench-login
bench-login: ## measure the cost of a login with 10 and with 100,000 live tokens
	go test -run '^$$' -bench '^BenchmarkLogin$$' -benchtime 1000x -timeout 30m ./readreplica/edge

bench-security: ## measure the cost of TLS and ACLs
	go test -run '^TestMeasureSecurity$$' -count 1 -timeout 10m -v ./cluster-tests -measure

bench-idle: ## measure the WAN traffic and the disk writes of idle nodes (needs root)
	go test -run '^TestMeasureIdle(Disk)?$$' -count 1 -timeout 15m -v ./cluster-tests -measure

bench-edges: ## measure 1,000 edge sites, a rollout to them, and the WAN traffic and memory of an edge (needs root)
	go test -run '^TestMeasureEdge' -count 1 -timeout 30m -v ./cluster-tests -measure

bench-leader: peers ## measure the pause in writes when the leader fails, beside etcd and Consul
	go test -run '^TestMeasureLeader$$' -count 1 -timeout 1h -v ./cluster-tests -measure

# DOCS names the directory whose pages get the results. The _FLAGS variables pass extra flags to the benchmarks.
DOCS         ?=
PEERS_FLAGS  ?=
GROWTH_FLAGS ?=
MEASURED      = -measure-out $(CURDIR)/bin $(if $(DOCS),-measure-docs $(abspath $(DOCS)))
bench-peers: peers ## compare throughput, latency and CPU time with etcd and Consul; DOCS=docs updates the manual
	go test -run '^TestMeasurePeers$$' -count 1 -timeout 1h -v ./cluster-tests -measure $(MEASURED) $(PEERS_FLAGS)

.PHONY: bench-options
bench-options: ## measure the CPU time of each operation with each option; DOCS=docs updates the manual
	go test -run '^TestMeasureOptions$$' -count 1 -timeout 3h -v ./cluster-tests -measure $(MEASURED) $(OPTIONS_FLAGS)

bench-profile: ## profile those loads (needs perf and root); DOCS=docs updates the manual
	go test -run '^TestMeasureProfile$$' -count 1 -timeout 20m -v ./cluster-tests -measure $(MEASURED)

bench-growth: ## measure how cost grows with keys, values, connections, learners and watchers; DOCS=docs updates the manual
	go test -run '^TestMeasureGrowth$$' -count 1 -timeout 1h -v ./cluster-tests -measure $(MEASURED) $(GROWTH_FLAGS)

peers: ## build etcd into bin/peers; Consul is taken from the PATH
	@for peer in etcd etcdclient; do \
		$(MAKE) --no-print-directory bin/peers/$$peer || echo "$$peer is left out: it cannot be built here"; \
	done

# Each peer has its own module file, so that it is built with the dependencies of its release.
bin/peers/etcd: cluster-tests/peers/etcd.mod cluster-tests/peers/etcd.sum
	go build -modfile $< -o $@ go.etcd.io/etcd/server/v3

bin/peers/etcdclient: $(wildcard cluster-tests/peers/etcdclient/* internal/devtools/bench/*.go)
	cd cluster-tests/peers/etcdclient && go build -o $(CURDIR)/$@ .

image-context: ## prepare bin/image for `docker build --target prebuilt`
	rm -rf bin/image && mkdir -p bin/image/data
	CGO_ENABLED=0 GOOS=linux $(GO_BUILD) -o bin/image/holdfast ./cmd/holdfast

compose-test: image-context ## test the Compose files, including a site that is cut off and edges behind a firewall
	docker build -q --target prebuilt -t holdfast:compose-test -f Dockerfile bin/image
	HOLDFAST_IMAGE=holdfast:compose-test go test -run '^TestCompose(Mirror|Edges)?$$' -count 1 -timeout 10m -v ./cluster-tests -compose

include deploy/deploy.mk

clean: ## delete the files that other targets created
	rm -rf bin holdfast-dev
