# Targets for developers and CI. They need Go, and the compose targets also need Docker. Nothing is installed: tools
# run through `go run` at a pinned version.

SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := build

# The version comes from the source, so that it is the same with and without make. The commit tells builds apart.
SOURCE_VERSION := $(shell sed -n 's/^var version = "\(.*\)"/\1/p' cmd/holdfast/main.go)

VERSION     ?= $(SOURCE_VERSION)
COMMIT      ?= $(shell git rev-parse HEAD 2>/dev/null)
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
# All go commands get the same settings, so that builds, tests and tools share compiled packages. nomsgpack
# leaves out gin's MessagePack codec, which Holdfast does not use, and cgo is off so that the binary runs on any
# Linux. The Dockerfile and deploy/tools/release have these settings too.
GO_TAGS     := nomsgpack
export GOFLAGS += -tags=$(GO_TAGS) -trimpath
export CGO_ENABLED := 0
GO_BUILD    := go build -ldflags "$(if $(VERSION),-X main.version=$(VERSION)) $(if $(COMMIT),-X main.commit=$(COMMIT))"
# The compiler, the linker and most tests are faster with less garbage collection, and if they keep freed pages.
LESS_GC     := GOGC=400 GODEBUG=madvdontneed=0

.PHONY: help build dev lint bench bench-store bench-scale bench-switchover bench-feed bench-watch bench-backup bench-quotas bench-security bench-idle bench-edges bench-leader bench-peers bench-profile bench-growth peers image-context clean

help: ## list these targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "%-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/holdfast
	$(LESS_GC) $(GO_BUILD) -o bin/holdfast ./cmd/holdfast

dev: build ## run a three-site cluster on this machine until Ctrl-C; EDGES=n adds edges
	bin/holdfast dev $(if $(EDGES),--edges $(EDGES))

COMPOSE = $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
PREFIX  = $(or $(HOLDFAST_PREFIX),holdfast)
.PHONY: compose compose-down
compose: image-context ## run a three-site cluster with Docker Compose, without a registry
	docker build -q --target prebuilt -t $(or $(HOLDFAST_IMAGE),holdfast:local) -f Dockerfile bin/image
	$(COMPOSE) up -d --no-build
	@for node in n1 n2 n3 e1 w1; do \
		until why=$$(docker exec $(PREFIX)-$$node /bin/holdfast status --ready 2>&1); do \
			[ $$SECONDS -lt 60 ] || { echo "$$node is not ready: $$why" >&2; exit 1; }; sleep 0.5; \
		done; \
	done
	@docker exec $(PREFIX)-n1 /bin/holdfast nodes
	@home=http://$$(docker port $(PREFIX)-n1 8500) east=http://$$(docker port $(PREFIX)-e1 8500); printf '\n%s\n\n' "The web UI is at $$home/ui/"; \
	printf '  %-14s %s\n' 'Write at home' "curl -X PUT -d hello $$home/v1/kv/greeting" \
		'Cut east off' 'docker network disconnect $(PREFIX)-wan $(PREFIX)-e1' \
		'Read at east' "curl -i '$$east/v1/kv/greeting?raw'" \
		'Heal the link' 'docker network connect $(PREFIX)-wan $(PREFIX)-e1' \
		'Stop' 'make compose-down'

compose-down: ## stop that cluster, and delete its data
	$(COMPOSE) down --volumes

include cluster-tests/tests.mk

.PHONY: docs
docs: monitoring ## regenerate the reference pages, and check all links
	UPDATE_DOCS=1 $(ONE_BINARY) $(NO_DWARF) $(UNIT) -- -test.run '^TestReference_'
	go test -count 1 ./docs

# The peers' clients import the root module, so their go.mod is out of date whenever a library is updated there. They are
# built with a copy of that file, which go may update.
PEER_CLIENTS := -C cluster-tests/peers/clients -mod mod -modfile $(CURDIR)/bin/peers/clients.mod
bin/peers/clients.mod: go.mod go.sum cluster-tests/peers/clients/go.mod cluster-tests/peers/clients/go.sum
	@mkdir -p $(@D)
	@sort -u $(filter %.sum,$^) >$(@:.mod=.sum)
	@cp cluster-tests/peers/clients/go.mod $@

# The linters compile each package with its tests only to get its types, so the code need not be optimized.
TYPES_ONLY := GOFLAGS="$$GOFLAGS '-gcflags=github.com/holdfast-db/...=-N -l -dwarf=false'"
lint: export GOGC := 400
lint: bin/peers/clients.mod ## run gofmt, go vet and staticcheck
	@unformatted=$$(gofmt -l .); \
	if [ -n "$$unformatted" ]; then echo "gofmt wants to change:"; echo "$$unformatted"; exit 1; fi
	$(TYPES_ONLY) go vet ./...
	go vet -C cluster-tests/page .
	go vet $(PEER_CLIENTS) ./...
	$(TYPES_ONLY) go run $(STATICCHECK) ./...

.PHONY: vulncheck
vulncheck: ## look for known vulnerabilities in the dependencies (needs the Go vulnerability database)
	go run $(GOVULNCHECK) ./...

bench: ## measure the throughput and latency of three voters
	go test -run '^TestMeasure$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

bench-store: ## measure time, memory and disk as the store grows to 5,000,000 keys
	go test -run '^TestMeasureStore$$' -count 1 -timeout 3h -v ./cluster-tests/benchmarks -measure

bench-scale: ## measure a voter and a learner with 100,000,000 keys (needs 35 GB of disk space)
	go test -run '^TestMeasureScale$$' -count 1 -timeout 6h -v ./cluster-tests/benchmarks -measure $(SCALE_FLAGS)

bench-switchover: ## measure how long a leadership transfer delays requests
	go test -run '^TestMeasureSwitchover$$' -count 1 -timeout 10m -v ./cluster-tests/benchmarks -measure

bench-feed: ## measure the latency and the idle cost of change streams
	go test -run '^TestMeasureFeed$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

bench-watch: ## measure the latency and the cost of blocking queries
	go test -run '^TestMeasureWatch$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

bench-backup: ## measure the cost of journals and the speed of restores
	go test -run '^TestMeasureBackup$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

.PHONY: bench-send
bench-send: ## measure copying and comparing between clusters
	go test -run '^TestMeasureSend$$' -count 1 -timeout 1h -v ./cluster-tests/benchmarks -measure $(SEND_FLAGS)

.PHONY: bench-expiry
bench-expiry: ## measure how 1,000,000 keys that expire together delay other writes
	go test -run '^TestMeasureExpiry$$' -count 1 -timeout 1h -v ./cluster-tests/benchmarks -measure $(EXPIRY_FLAGS)

.PHONY: bench-deploy
bench-deploy: ## measure how the largest deploy delays other writes, and the memory of nodes that pass it to 200 watchers
	go test -run '^TestMeasureDeploy' -count 1 -timeout 1h -v ./cluster-tests/benchmarks -measure

.PHONY: bench-migrate
bench-migrate: bin/peers/etcd ## measure mirroring from a real etcd under load
	HOLDFAST_SOAK=1 go test -run '^TestMigrateEtcd_UnderLoad$$' -count 1 -timeout 1h -v ./cluster-tests/remotecopy

bench-quotas: ## measure the cost of quotas, and the effect of one team's heavy use on another
	go test -p 1 -run '^$$' -bench Accounting ./http ./feature/teams/ledger
	go test -run '^TestMeasure(Quotas|Neighbors)$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

.PHONY: bench-login
bench-login: ## measure the cost of a login with 10 and with 100,000 live tokens
	go test -run '^$$' -bench '^BenchmarkLogin$$' -benchtime 1000x -timeout 30m ./feature/security

bench-security: bin/peers/etcd bin/peers/etcdclient ## measure a cluster from holdfast init with Consul's client, beside etcd with TLS; DOCS=docs updates the manual
	go test -run '^TestMeasureSecurity$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure $(MEASURED) $(SECURITY_FLAGS)

bench-idle: ## measure the WAN traffic and the disk writes of idle nodes (needs root)
	go test -run '^TestMeasureIdle(Disk)?$$' -count 1 -timeout 15m -v ./cluster-tests/benchmarks -measure

bench-edges: ## measure 1,000 edge sites, rollouts to them, a rebuild of their home site, and the WAN traffic and memory of an edge (needs root)
	go test -run '^TestMeasureEdge' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure

bench-leader: peers ## measure the pause in writes when the leader fails, beside etcd and Consul
	go test -run '^TestMeasureLeader$$' -count 1 -timeout 1h -v ./cluster-tests/benchmarks -measure

.PHONY: bench-datacentres
bench-datacentres: ## measure writes and failover with the voters in three data centres (needs root)
	go test -run '^TestMeasureDataCentres$$' -count 1 -timeout 15m -v ./cluster-tests/benchmarks -measure

# DOCS names the directory whose pages get the results. The _FLAGS variables pass extra flags to the benchmarks.
DOCS         ?=
PEERS_FLAGS  ?=
GROWTH_FLAGS ?=
MEASURED      = -measure-out $(CURDIR)/bin $(if $(DOCS),-measure-docs $(abspath $(DOCS)))
bench-peers: peers ## compare throughput, latency and CPU time with etcd, NATS and Consul; DOCS=docs updates the manual
	go test -run '^TestMeasurePeers$$' -count 1 -timeout 1h -v ./cluster-tests/benchmarks -measure $(MEASURED) $(PEERS_FLAGS)

.PHONY: bench-commands
bench-commands: ## measure how each feature's cost grows, through the CLI, the HTTP API, the Go client and the web UI
	go test -run '^TestMeasureCommands$$' -count 1 -timeout 30m -v ./cluster-tests/benchmarks -measure $(COMMANDS_FLAGS)

.PHONY: bench-options
bench-options: ## measure the CPU time of each operation with each option
	go test -run '^TestMeasureOptions$$' -count 1 -timeout 3h -v ./cluster-tests/benchmarks -measure -measure-out $(CURDIR)/bin $(OPTIONS_FLAGS)

bench-profile: ## profile those loads (needs perf and root); DOCS=docs updates the manual
	go test -run '^TestMeasureProfile$$' -count 1 -timeout 20m -v ./cluster-tests/benchmarks -measure $(MEASURED)

bench-growth: ## measure how cost grows with keys, values, connections, learners, watchers and age; DOCS=docs updates the manual
	go test -run '^TestMeasureGrowth' -count 1 -timeout 2h -v ./cluster-tests/benchmarks -measure $(MEASURED) $(GROWTH_FLAGS)

peers: ## build etcd, NATS and their clients into bin/peers; Consul is taken from the PATH
	@for peer in etcd etcdclient nats-server natsclient; do \
		$(MAKE) --no-print-directory bin/peers/$$peer || echo "$$peer is left out: it cannot be built here"; \
	done

# Each peer has its own module file, so that it is built with the dependencies of its release.
bin/peers/etcd: cluster-tests/peers/etcd.mod cluster-tests/peers/etcd.sum
	$(LESS_GC) go build -modfile $< -o $@ go.etcd.io/etcd/server/v3

bin/peers/nats-server: cluster-tests/peers/nats-server.mod cluster-tests/peers/nats-server.sum
	$(LESS_GC) go build -modfile $< -o $@ github.com/nats-io/nats-server/v2

bin/peers/etcdclient bin/peers/natsclient: bin/peers/clients.mod $(wildcard $(addprefix cluster-tests/peers/,clients/*/*.go appload/*.go) cmd/holdfast/devtools/bench/*.go)
	go build $(PEER_CLIENTS) -o $(CURDIR)/$@ ./$(@F)

image-context: ## prepare bin/image for `docker build --target prebuilt`
	rm -rf bin/image && mkdir -p bin/image/data
	GOOS=linux $(GO_BUILD) -o bin/image/holdfast ./cmd/holdfast

include deploy/deploy.mk

clean: ## delete the files that other targets created
	rm -rf bin holdfast-dev
