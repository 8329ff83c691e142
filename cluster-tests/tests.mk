# Targets that run tests. The Makefile includes this file, and .ci/run arranges the targets in stages.

.PHONY: test soak compat-test sim-test sim-planted-test sim replay replay-test model-check cluster-test compose-test page-test page-test-all pictures partition-test jepsen race race-units race-sim race-clusters race-quick fuzz

# Tests sync thousands of small files, which is slow on a busy disk. So they use /dev/shm if it has 4 GB free,
# unless TMPDIR is set.
IN_MEMORY := $(shell awk '$$2 == "/dev/shm" && $$4 !~ /noexec/ { print $$2 }' /proc/mounts 2>/dev/null | tail -n 1)
IN_MEMORY := $(if $(IN_MEMORY),$(shell df -Pk $(IN_MEMORY) | awk 'NR == 2 && $$4 > 4000000 { print $$6 }'))
test sim-test sim-planted-test sim cluster-test page-test page-test-all pictures race race-units race-sim race-clusters race-quick fuzz: export TMPDIR := $(or $(TMPDIR),$(IN_MEMORY),/tmp)

# .ci/run sets GO_TEST, ONE_BINARY and RUN_TEST_BINARY to keep the results. vet is off because lint runs it.
GO_TEST    ?= go test
ONE_BINARY ?= go run ./cluster-tests/onebinary
TIMEOUT     = -test.timeout $(if $(HOLDFAST_SOAK),1h,40m)
TEST        = $(GO_TEST) -vet=off -count 1 $(TIMEOUT)
# No other build shares the packages that onebinary has merged with their tests.
NO_DWARF    = -gcflags github.com/holdfast-db/...=-dwarf=false
# The soak sets HOLDFAST_PART, and runs only the tests of that part.
IN_PART  = $(if $(HOLDFAST_PART),$$($(CURDIR)/.ci/part $(HOLDFAST_PART)),.*)
PART     = $(if $(HOLDFAST_PART),-test.run "^($(IN_PART))\$$")

# Many tests mostly wait, so more of them run at once than there are CPUs.
CPUS    := $(shell getconf _NPROCESSORS_ONLN)
WAITERS := $(shell echo $$((2 * $(CPUS))))

# The packages whose tests import the harness run real processes. All others are unit tests, except for two
# that have their own targets. The slowest are listed first, so that they start first.
LIST_TESTS = go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}'
CLUSTERS   = $$($(LIST_TESTS) ./cluster-tests/... | awk '/cluster-tests\/harness[] ]/ && $$1 !~ /compat$$/ { print $$1 }')
UNIT       = $$($(LIST_TESTS) ./feature/edges/edge ./feature/recovery ./feature/backup ./feature/security ./feature/copying ./store ./node ./cmd/holdfast/cli/... ./transport ./... | awk '!/cluster-tests\/(harness|sim|compat)[] ]/ { print $$1 }')

test: ## run the quick tests; LONG=1 runs all unit tests
	unit=$(UNIT); \
	$(LESS_GC) $(ONE_BINARY) -p $(WAITERS) $(NO_DWARF) $(if $(LONG),,'./cluster-tests/sim=^TestSim$$') $$unit -- $(TIMEOUT) $(if $(LONG),,-test.short) $(PART)

soak: ## run a seventh of what is too long for CI, with a new seed; HOURS=n lengthens it, and STAGES selects some stages
	HOURS=$(HOURS) .ci/run --soak $(STAGES)

compat-test: ## compare the Go packages, routes, flags, error codes and metrics with the releases
	$(LESS_GC) $(TEST) ./cluster-tests/compat

sim-test: ## run simulated clusters under faults
	$(LESS_GC) $(TEST) $(PART) ./cluster-tests/sim

sim-planted-test: ## check that simulated clusters find the planted bugs
	$(LESS_GC) $(TEST) -overlay "$$(go run ./cluster-tests/plant)" -tags $(GO_TAGS),planted -run TestPlanted ./cluster-tests/sim

sim: ## run SEEDS (1,000) longer simulations, starting at HOLDFAST_SEED or else at a new seed
	HOLDFAST_SEED=$(or $(HOLDFAST_SEED),$(shell date +%s)) $(LESS_GC) $(TEST) -timeout 24h -run '^TestSim' ./cluster-tests/sim -seeds $(or $(SEEDS),1000) -length 60s

REPLAY = $(LESS_GC) go run ./cluster-tests/replay
replay: ## run simulations that replay exactly; a failure prints the variables that repeat it
	HOLDFAST_SEED=$(or $(HOLDFAST_SEED),$(shell date +%s)) $(REPLAY) -seeds $(or $(SEEDS),1) -for $(or $(FOR),0) -run '$(RUN)' \
		-order $(or $(ORDER),0) -orders $(or $(ORDERS),1) -planted '$(PLANTED)' -- $(SIM_FLAGS)

replay-test: ## check that SEEDS simulations are identical twice, and that a planted bug fails identically ten times
	$(REPLAY) -seeds $(or $(SEEDS),20) -times 2
	HOLDFAST_SEED=1 $(REPLAY) -times 10 -must-fail -planted clock-in-apply -run TestSim -- -faults cut-site -workloads set

model-check: ## verify the models of site promotion, freshness proofs and the lock queue (needs spin and gcc)
	$(TEST) ./cluster-tests/models -spin

cluster-test: $(if $(HOLDFAST_CI),,bin/peers/etcd) ## run clusters of real processes under faults, with the alerts and a real etcd
	$(TEST) -p 3 -parallel $(CPUS) $(PART) $(CLUSTERS)

include cluster-tests/applications/applications.mk cluster-tests/ceph/ceph.mk cluster-tests/consulapi/consulapi.mk

compose-test: image-context ## test the Compose files, including a site that is cut off and edges behind a firewall
	docker build -q --target prebuilt -t holdfast:compose-test -f Dockerfile bin/image
	HOLDFAST_IMAGE=holdfast:compose-test $(TEST) -run '^TestCompose' ./cluster-tests/deploy -compose

# The generated clients are a separate module. The client of all operations only has to compile.
OAPI_CODEGEN = go run github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0 -generate types,client
.PHONY: openapi-test
openapi-test: build ## generate clients from docs/openapi.json, and use the one for applications
	cd cluster-tests/openapi && mkdir -p app all && \
		$(OAPI_CODEGEN) -package app -include-tags application -o app/client.go ../../docs/openapi.json && \
		$(OAPI_CODEGEN) -package all -o all/client.go ../../docs/openapi.json && \
		go vet ./... && $(TEST) .

# Tests of the web UI in Chromium. They are a separate module, and build the binary themselves.
PAGE_TEST = cd cluster-tests/page && $(TEST)
page-test: ## test everyday tasks in the web UI with Chromium
	$(PAGE_TEST)

page-test-all: ## also test every view, failures, operator actions and a million keys in the web UI
	$(PAGE_TEST) -v -all -patience 10m

pictures: ## take the screenshots in docs/images/ui
	$(PAGE_TEST) -run '^(TestEveryView|TestAdmin_EveryView|TestWebUI_Edges)$$' -all -pictures $(CURDIR)/docs/images/ui

PARTITION = $(CURDIR)/bin/partition-test
partition-test: ## kill the leader and cut sites off under load for two minutes, and write a report; PLANTED=read-without-round adds a bug
	@rm -rf $(PARTITION).* && mkdir -p $(PARTITION).data && $(MAKE) --no-print-directory build
	go test -vet=off -c -o bin/partition.test ./cluster-tests/jepsen
	@cd cluster-tests/jepsen && TMPDIR=$(PARTITION).data HOLDFAST_BINARY=$(CURDIR)/bin/holdfast $(RUN_TEST_BINARY) $(CURDIR)/bin/partition.test \
		-test.run '^TestPartition$$' -partition $(PARTITION) -planted '$(PLANTED)' || { \
		if grep -qs 'class="anomaly"' $(PARTITION).html; then echo "The checkers have caught $(if $(PLANTED),the planted bug,a bug)."; fi; \
		if [ -e $(PARTITION).html ]; then echo "Report: file://$(PARTITION).html"; fi; exit 1; }

# RUN_TEST_BINARY is empty here, so that .ci/run does not count the expected failure among the failed tests.
partition-planted-test: ## check that the partition test fails with a planted bug, and that its report marks the anomaly
	! $(MAKE) --no-print-directory partition-test PLANTED=read-without-round RUN_TEST_BINARY=
	grep -q 'class="mark"' $(PARTITION).html

HOURS ?= 0
jepsen: image-context ## run every workload under every fault on real processes (about an hour); HOURS=n continues with further seeds
	if docker build -q --target prebuilt -t holdfast:jepsen -f Dockerfile bin/image; then export HOLDFAST_IMAGE=holdfast:jepsen; fi; \
	$(TEST) -run '^TestJepsen$$' -timeout 0 -v ./cluster-tests/jepsen -runtime all -rounds 0 -hours $(HOURS) -report $(CURDIR)/bin/jepsen

# Each package gets one CPU. The race detector looks for missing synchronization, and does not need two accesses
# to be simultaneous. It is faster with a small heap, so only the compiler gets LESS_GC.
RACE_ENV = GOGC=100 GORACE=atexit_sleep_ms=0
RACE     = CGO_ENABLED=1 $(LESS_GC) $(TEST) -exec 'env $(RACE_ENV)' -race -cpu 1 -parallel 2

PART_OR_LONG = $(or $(PART),-timeout 4h)

race: race-units race-sim race-clusters ## run all tests with the race detector, including the clusters' processes

# The scenarios that HOLDFAST_SOAK adds would take hours under the detector, so only the other stages run them.
race-units:
	HOLDFAST_SOAK= $(RACE) $(PART_OR_LONG) $(UNIT)

race-sim:
	$(RACE) $(PART_OR_LONG) ./cluster-tests/sim -seeds 20

race-clusters: bin/peers/etcd
	CGO_ENABLED=1 HOLDFAST_SOAK= $(TEST) -race -short -p 1 $(PART_OR_LONG) $(CLUSTERS)

# These concurrent packages need none of the features, which would take most of the time to compile. The soak tests all packages.
CONCURRENT = ./store/... ./transport ./client ./readreplica ./node/groupcommit ./node/internal/asynclog ./internal/httpwire/... ./internal/util/...
race-quick: ## run the quick tests of the store, the transport and the client with the race detector
	CGO_ENABLED=1 $(LESS_GC) $(ONE_BINARY) -race -gcflags 'all=-d=checkptr=0 -dwarf=false' -env '$(RACE_ENV)' -p $(WAITERS) $(CONCURRENT) \
		-- $(TIMEOUT) -test.short -test.cpu 1 -test.parallel 2

# By default, Go spends up to a minute on minimizing each new input, which leaves no time to try others.
FUZZ_TIME ?= 1m
fuzz: ## run each fuzz test for FUZZ_TIME
	git grep -oE '^func Fuzz[A-Za-z0-9_]*' -- '*_test.go' | grep -E " ($(IN_PART))\$$" | { failed=0; while read -r file name; do \
		go test -vet=off -run '^$$' -fuzz "^$$name\$$" -fuzztime $(FUZZ_TIME) -fuzzminimizetime 10x "./$${file%/*}" || failed=1; \
	done; exit $$failed; }

.PHONY: bin/tools/testreport
bin/tools/testreport:
	go build -o $@ ./cluster-tests/testreport
