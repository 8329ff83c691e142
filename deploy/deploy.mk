# Targets for packages, the Helm chart, monitoring and examples. The Makefile includes this file.

PLATFORMS         ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
DIST              ?= bin/dist
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)
RELEASE            = $(or $(VERSION),$(SOURCE_VERSION))
TOOL_FLAGS        := -buildvcs=false -ldflags=-w
# Helm and consul-template are large and run only briefly, so optimizing them takes longer than it saves.
UNOPTIMIZED       := $(foreach host,github.com google.golang.org helm.sh k8s.io sigs.k8s.io,-gcflags '$(host)/...=-N -l -dwarf=false')

.PHONY: release check-tag packages packages-test systemd-test manifests chart-test arm64-test monitoring examples-test

bin/tools/%: export GOGC := 400

# A release has a directory of its own, which is emptied first, because everything in it gets published.
release: bin/tools/helm ## build and verify all files of a release in bin/release
	rm -rf bin/release
	$(MAKE) --no-print-directory packages DIST=bin/release
	$< lint --quiet --strict --kube-version 1.30.0 bin/release/holdfast-$(RELEASE).tgz
	deploy/release/verify bin/release

check-tag: ## check that TAG is the tag for the version in the source
	@[ "$${TAG-}" = "v$(SOURCE_VERSION)" ] || \
		{ echo "TAG is \"$${TAG-}\", but the version in cmd/holdfast/main.go needs the tag v$(SOURCE_VERSION)" >&2; exit 1; }

packages: bin/tools/release ## build tarballs, deb, rpm, images, SBOMs, the chart and checksums for PLATFORMS in bin/dist
	SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) $< -version $(RELEASE) -commit "$(COMMIT)" -out $(DIST) $(PLATFORMS)

packages-test: ## test that the packages are reproducible, install, upgrade and purge; needs root, dpkg, rpm and Docker
	cd deploy/tools/release && $(TEST) .
	deploy/release/test
	deploy/packages/test

systemd-test: ## test the packages with their unit under systemd; pulls a Debian image unless SYSTEMD_IMAGE is set
	$(if $(SYSTEMD_IMAGE),,docker build -q -t holdfast:systemd - <<<$$'FROM debian:12\nRUN apt-get update && apt-get install -y bindfs curl procps systemd && rm /usr/sbin/policy-rc.d /etc/dpkg/dpkg.cfg.d/docker*')
	SYSTEMD_IMAGE=$(or $(SYSTEMD_IMAGE),holdfast:systemd) deploy/packages/test

manifests: bin/tools/helm ## regenerate deploy/kubernetes from the Helm chart
	deploy/helm/test --write

chart-test: bin/tools/helm ## validate the Helm chart against the Kubernetes API types
	deploy/helm/test

# The compiler gets the same settings as in deploy/tools/release, so that `make packages` reuses the compiled packages.
arm64-test: ## run the arm64 binary as an edge of an amd64 voter; needs qemu-user-static
	$(LESS_GC) GOOS=linux GOARCH=arm64 GOARM64=v8.0 GOFLAGS= go build -trimpath -buildvcs=false -tags $(GO_TAGS) -ldflags '-s -w' -o bin/holdfast-arm64 ./cmd/holdfast
	$(TEST) -run '^TestARM64' ./cluster-tests/deploy -arm64 $(CURDIR)/bin/holdfast-arm64

monitoring: ## regenerate the alert rules, dashboards and runbook from deploy/monitoring/source.yaml
	go run ./deploy/monitoring

examples-test: build $(if $(HOLDFAST_CI),,bin/tools/consul-template) ## run the EXAMPLES, or else all whose third-party program is installed
	examples/test $(EXAMPLES)

bin/tools/release: $(wildcard deploy/tools/release/*)
	go build -C deploy/tools/release $(TOOL_FLAGS) -o $(CURDIR)/$@ .

bin/tools/helm: $(wildcard deploy/tools/kubecheck/*) # and kubecheck
	go build -C deploy/tools/kubecheck $(TOOL_FLAGS) $(UNOPTIMIZED) -o $(CURDIR)/bin/tools/ helm.sh/helm/v4/cmd/helm .

bin/tools/consul-template: deploy/tools/consul-template.mod
	go build -modfile $< $(TOOL_FLAGS) $(UNOPTIMIZED) -o $@ github.com/hashicorp/consul-template
