# make build   bin/highlander: static, with the revision and the version in the file VERSION; VERSION=v1.2.3 overrides the file
# make test    needs only Go: vet, the fast tests of the product's packages, and three real nodes through an outage
# make test-full  the same with the slow tests, which -short skips; another name for `make test SHORT=`
# make test-integration  the other tests of every change: real peers, faults, upgrades, the simulator (installs Debian packages as root)
# make test-release  test-full, test-integration, and the tests that need not run with every change.
#              Its stages, such as `make test-release-faults`, can also run separately
# make test-realtime  automatic refills and a remote site's outages, with real programs and real waiting times; takes an hour
# make race    the fast package tests under the race detector; `make race-full` adds the slow ones
# make check   format, vet, a build for macOS, lint, race, a short run of every fuzz target, known vulnerabilities
# .ci/run      what CI runs: make fmt, test SHORT=, test-integration, macos, lint and race, with CI=true
# make sim     the simulator: SEEDS runs from FIRST_SEED on, or from a fresh seed; ORDINARY=1 runs only worlds with no fault
#              or one; SHOW=text prints the series that have this text; KNOWN=name lets a known fault fail, for its story
# make sim-compare BASE=COMMIT  lists the simulator's worlds in which the working tree is worse than that commit;
#              takes SEEDS, FIRST_SEED and ORDINARY too
# make mutations  breaks rules of ingest, fsm, egress, verify and refill one at a time, and fails if the tests miss one
# make bench   hot paths, and the whole binary beside vmagent
# make demo    three nodes, two Prometheus servers, VictoriaMetrics; CHAOS=1 kills some of them; WAN=1 adds a thin link that fails
# make soak    the nemesis, and the system tests in random order, again and again for SOAK_MINUTES
# make release  dist/: binaries, deb, rpm, image, Helm chart, list of what is in them, checksums; installs podman if it is missing
# make publish REGISTRY=registry.example/team   a release; runs its binary, and then pushes its image and its chart
# make image IMAGE=registry.example/highlander   only the image, for ARCH; CONTAINERS=docker builds it with Docker
# make clean

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c

VERSION  ?= $(shell cat VERSION)
NUMBER   = $(VERSION:v%=%)
ifneq ($(wildcard .git),)
REVISION = $(shell git describe --always --dirty --abbrev=40 --exclude='*' 2>/dev/null)
BRANCH   = $(shell git branch --show-current 2>/dev/null)
DATE     = $(shell git log -1 --format=%cI 2>/dev/null)
else
# A source archive may be unpacked within another repository, so neither make nor Go may ask git.
ARCHIVED = $(shell grep '^[0-9a-f]' scripts/archived-commit)
REVISION = $(word 1,$(ARCHIVED))
BRANCH   =
DATE     = $(word 2,$(ARCHIVED))
NO_VCS   = -buildvcs=false
endif
STAMP    := github.com/prometheus/common/version
LDFLAGS  = -s -w -X $(STAMP).Version=$(NUMBER) -X $(STAMP).Revision=$(REVISION) -X $(STAMP).Branch=$(BRANCH) -X $(STAMP).BuildDate=$(DATE)
BUILD    = CGO_ENABLED=0 go build -trimpath $(NO_VCS) -ldflags '$(LDFLAGS)'

GOLANGCI    := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
LINT_SINCE  := cb4a8d1
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
VULNDB      ?= https://vuln.go.dev
NFPM        := github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
CYCLONEDX   := github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
HELM        := helm.sh/helm/v4/cmd/helm@v4.3.3
CONTAINERS  ?= podman
DIST        ?= dist
IMAGE       ?= $(if $(REGISTRY),$(REGISTRY)/)highlander
ARCH        ?= $(shell go env GOARCH)
FUZZTIME ?= 10s
SOAK_MINUTES ?= 60
BASE       ?= HEAD
SEEDS      ?= 200
FIRST_SEED ?= $(shell date +%s)000

# Packages that run clusters of real processes.
ON_BINARY := /test/(system|faults|switchover|fills|site|verify|docs|upgrade)$$

# The packages that `make test` runs beside test/smoke, and those of their tests that it leaves to `make test-integration`.
# The tests of ingest and egress take longest, so they start first.
QUICK     = ./ingest ./egress $$(go list ./... | grep -v /test/) ./test/arch
NEED_ROOT := ^(TestAnotherUserAtThePort|TestRecoverRefusesFilesOfAnotherUser)$$

# The stages of `make test-integration`. Each can also run alone, after `make deps`.
INTEGRATION := integration-root integration-tools integration-clusters integration-prompeer integration-chart
TESTS       := test test-full test-integration test-realtime $(INTEGRATION)

# The stages of `make test-release`, which the workflows in .github list too. Keep each below 40 minutes on two cores.
ALONE            := verify fills site faults
RELEASE_CLUSTERS := $(addprefix test-release-,$(ALONE) maintenance clusters)
RELEASE_STAGES   := test-release-code $(RELEASE_CLUSTERS) test-release-xfs test-release-packages

.PHONY: $(TESTS) test-release $(RELEASE_STAGES) race race-full race-build
.PHONY: build check fmt vet macos lint fuzz vulnerabilities sim sim-compare mutations bench demo soak deps exporters release try-release image publish clean

build:
	$(BUILD) -o bin/highlander ./cmd/highlander

deps:
	scripts/deps

# Tests wait most of the time, for elections above all. So four packages are tested at once, also on two cores. The packages
# with clusters of real processes follow, eight clusters at once: two packages with four each. A release's tests have loads
# that would starve another package, so their packages run one after another, with eight each.
# Their results are never taken from the cache, which does not notice a new binary.
CLUSTERS = $(if $(HIGHLANDER_RELEASE),-p 1 -parallel 8,-p 2 -parallel 4) -count=1

# The timeouts only end a package that hangs: on a busy machine one takes several times as long as usual.
# All is compiled as the binary is, so that nothing is compiled twice; and vetted once.
$(TESTS) test-release-code $(RELEASE_CLUSTERS): export CGO_ENABLED := 0
$(TESTS) test-release-code $(RELEASE_CLUSTERS): export GOFLAGS := $(GOFLAGS) -trimpath -vet=off
# This file lies within the module, so that `go test` takes no result with a skip from its cache.
test test-full test-integration $(RELEASE_STAGES): export HIGHLANDER_SKIPS = $(CURDIR)/bin/$@.skips

test race: SHORT := -short

test test-full: build
	@rm -f "$$HIGHLANDER_SKIPS"
	go vet $(QUICK) ./test/smoke
	go test $(SHORT) -p 4 -timeout 45m -skip '$(NEED_ROOT)' $(QUICK)
	HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test -count=1 ./test/smoke
	@scripts/skips
	$(if $(SHORT),@echo "Left out: the slow package tests. Run them with: make test-full")
	@echo "Left out: the simulator, and the tests with other servers, root or earlier releases. Run them with: make test-integration"

test-integration: build
	@rm -f "$$HIGHLANDER_SKIPS"
	@scripts/deps || echo "The tests that need these programs are skipped, or fail with CI=true."
	@scripts/stages vet $(INTEGRATION)
	@scripts/skips

integration-root:
	go test -count=1 -run '$(NEED_ROOT)' ./cluster/transport ./server

integration-tools:
	go test -p 4 -timeout 45m $$(go list ./test/... | grep -Ev '$(ON_BINARY)|/test/(arch|smoke)$$')

# Slow packages start first, so that none of them runs alone at the end.
integration-clusters: build
	HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test $(CLUSTERS) -timeout 45m ./test/verify ./test/fills ./test/faults \
	  $$(go list ./test/... | grep -E '$(ON_BINARY)')

integration-prompeer: build
	cd test/prompeer && HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test $(CLUSTERS) -timeout 45m ./...

integration-chart: build
	cd test/packages && HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test -count=1 ./chart

test-realtime: deps build
	HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test -tags realtime -count=1 -parallel 2 -timeout 100m \
	  -run '^Test(GapClosesByItself|GapClosesAtTwoStorages|SiteGoesThroughADozenOutages)$$' ./test/verify ./test/docs

test-release:
	@scripts/stages $(RELEASE_STAGES)

$(RELEASE_STAGES): export HIGHLANDER_RELEASE := 1
$(RELEASE_STAGES): deps exporters build

test-release-code:
	@rm -f "$$HIGHLANDER_SKIPS"
	@scripts/stages test-full vet $(filter-out integration-clusters,$(INTEGRATION))
	@scripts/skips

# These stages are integration-clusters in parts. The last one has every package that has no stage of its own.
$(RELEASE_CLUSTERS): PART = ./test/$(@:test-release-%=%)
test-release-faults: PART = -skip '^TestMaintenance' ./test/faults
test-release-maintenance: PART = -run '^TestMaintenance' ./test/faults
test-release-clusters: PART = $$(go list ./test/... | grep -E '$(ON_BINARY)' | grep -v $(ALONE:%=-e '/test/%$$'))
$(RELEASE_CLUSTERS):
	@rm -f "$$HIGHLANDER_SKIPS"
	HIGHLANDER_BINARY=$(CURDIR)/bin/highlander go test $(CLUSTERS) -timeout 45m $(PART)
	@scripts/skips

test-release-xfs:
	@rm -f "$$HIGHLANDER_SKIPS"
	HIGHLANDER_BINARY=$(CURDIR)/bin/highlander HIGHLANDER_FILE_SYSTEM=xfs \
	  go test -count=1 -timeout 45m -run 'Disk|Room|FullNode' ./test/faults
	@scripts/skips

test-release-packages:
	@rm -f "$$HIGHLANDER_SKIPS"
	scripts/deps podman runc ip man systemctl sudo scp rpm qemu-aarch64
	cd test/packages && go test -count=1 -timeout 45m ./...
	@scripts/skips

exporters:
	scripts/deps prometheus-node-exporter prometheus-blackbox-exporter prometheus-pushgateway

vet:
	go vet ./...
	go vet -tags seams ./...
	go vet -tags realtime ./test/...
	cd test/prompeer && go vet ./...

# The log has code of its own for macOS, which no test on Linux compiles. Vet type-checks the tests of `make test` too.
macos:
	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go build -trimpath -o /dev/null ./cmd/highlander
	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go vet -trimpath $(QUICK) ./test/smoke

check: fmt vet macos lint race fuzz vulnerabilities

fmt:
	@bad=$$(gofmt -l .); if [ -n "$$bad" ]; then echo "not formatted:"; echo "$$bad"; exit 1; fi

# All code that is new since release 1.0.0, tests too, in all three modules.
lint: export CGO_ENABLED := 0
lint: export GOFLAGS := $(GOFLAGS) -trimpath
lint:
	@git cat-file -e $(LINT_SINCE)^{commit} || { echo "lint needs the repository's history, with commit $(LINT_SINCE)"; exit 1; }
	GOBIN=$(CURDIR)/bin go install $(GOLANGCI)
	for module in . test/prompeer test/packages; do \
	  (cd $$module && $(CURDIR)/bin/golangci-lint run --build-tags seams --new-from-rev $(LINT_SINCE) ./...); \
	done

# Fails for a vulnerability that highlander's code can reach, and if the database cannot be reached.
vulnerabilities:
	GOBIN=$(CURDIR)/bin go install $(GOVULNCHECK)
	bin/govulncheck -db $(VULNDB) ./...

RACE_PACKAGES = ./ingest ./egress $$(go list ./... | grep -Ev '$(ON_BINARY)|/test/smoke$$')

race race-full race-build: export CGO_ENABLED := 1
race race-full race-build: export GOFLAGS := $(GOFLAGS) -trimpath -vet=off
# With its default history, the race detector misses most races between accesses that are minutes of simulated time apart.
race race-full: export GORACE := history_size=7 $(GORACE)
race race-full:
	scripts/deps gcc
	go test -race $(SHORT) -timeout $(if $(SHORT),30m,100m) $(RACE_PACKAGES)

# Compiles the tests of `make race` into the build cache, without running them.
race-build:
	go list -race -test -export $(RACE_PACKAGES) >/dev/null

# Every Fuzz function of every package, one after another: go test fuzzes one target at a time. Left to itself it would
# spend a short run on minimizing the first inputs it finds.
fuzz:
	@for pkg in $$(go list ./...); do \
	  for target in $$(go test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
	    echo "fuzz $$pkg $$target"; \
	    go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 20x $$pkg; \
	  done; \
	done

sim sim-compare: export CGO_ENABLED := 0
sim sim-compare: export GOFLAGS := $(GOFLAGS) -trimpath -vet=off
sim:
	cd test/prompeer/sim && go test -count=1 -timeout 0 -run '^TestSeeds$$' -seeds $(SEEDS) -first-seed $(FIRST_SEED) \
	  -ordinary=$(if $(ORDINARY),true,false) -by-rate=$(if $(BY_RATE),true,false) -show '$(SHOW)' -known '$(KNOWN)' \
	  -kubernetes=$(if $(KUBERNETES),true,false)

sim-compare:
	go run ./test/simcompare -base '$(BASE)' -seeds $(SEEDS) -first-seed $(FIRST_SEED) -ordinary=$(if $(ORDINARY),true,false)

mutations: export CGO_ENABLED := 0
mutations: export GOFLAGS := $(GOFLAGS) -trimpath -vet=off
mutations:
	go test -count=1 -timeout 0 -v ./test/mutations -mutate

bench: deps build
	go test -run '^$$' -bench . -benchmem $$(go list ./... | grep -v /test/)
	go run ./test/bench -highlander $(CURDIR)/bin/highlander

demo: build
	CHAOS=$(CHAOS) WAN=$(WAN) scripts/demo

soak: deps build
	scripts/soak $(SOAK_MINUTES)

release: release-amd64 release-arm64 release-chart
	go run $(CYCLONEDX) bin -json -licenses -version v$(NUMBER) -output $(DIST)/highlander-$(NUMBER).cdx.json $(DIST)/highlander-$(NUMBER)-linux-amd64
	cd $(DIST) && sha256sum * >SHA256SUMS

# A chart for a REGISTRY names the image there.
release-chart: release-texts bin/helm
	rm -rf bin/chart && cp -RL scripts/helm/highlander bin/chart
	$(if $(REGISTRY),sed 's|^  repository: ""|  repository: $(IMAGE)|' scripts/helm/highlander/values.yaml >bin/chart/values.yaml)
	bin/helm package bin/chart --version $(NUMBER) --app-version $(NUMBER) --destination $(DIST)

# Building Helm takes minutes, so one that is installed is used.
bin/helm:
	mkdir -p bin
	if installed=$$(command -v helm); then ln -sf "$$installed" $@; else CGO_ENABLED=0 GOBIN=$(CURDIR)/bin go install $(HELM); fi

BUILD_IMAGE = BUILDAH_FORMAT=docker $(CONTAINERS) build -f Dockerfile \
  --build-arg VERSION=$(NUMBER) --build-arg REVISION=$(REVISION) --build-arg DATE=$(DATE)

image:
	mkdir -p bin/image/data
	GOOS=linux GOARCH=$(ARCH) $(BUILD) -o bin/image/highlander ./cmd/highlander
	$(BUILD_IMAGE) --platform linux/$(ARCH) -t $(IMAGE):$(NUMBER) bin/image

# Runs the binary that a release has for this machine: its version, and three nodes through an outage.
try-release: RELEASED = $(abspath $(DIST))/highlander-$(NUMBER)-linux-$(shell go env GOHOSTARCH)
try-release:
	$(RELEASED) version | grep -F 'highlander $(NUMBER)'
	HIGHLANDER_BINARY=$(RELEASED) CGO_ENABLED=0 go test -trimpath -count=1 ./test/smoke

# Log in to the registry with podman and with helm first. The chart goes last: it is of no use without its image.
publish:
	@[ -n "$(REGISTRY)" ] || { echo "expected REGISTRY=registry.example/team"; exit 1; }
	$(MAKE) release
	$(MAKE) try-release
	podman manifest rm highlander-list 2>/dev/null || true
	podman manifest create highlander-list
	for image in $(DIST)/*-image-*.tar; do podman manifest add highlander-list docker-archive:$$image; done
	podman manifest push --all --rm highlander-list docker://$(IMAGE):$(NUMBER)
	bin/helm push $(DIST)/highlander-$(NUMBER).tgz oci://$(REGISTRY)/charts

# The packages and the image are made of bin/release. A prerelease's packages have a version such as 1.9.0~rc.1.
# Their file names get a hyphen instead, because GitHub renames files with a tilde, which would break SHA256SUMS.
release-%: release-texts
	GOARCH=$* $(BUILD) -o bin/release/highlander ./cmd/highlander
	cp bin/release/highlander $(DIST)/highlander-$(NUMBER)-linux-$*
	for format in deb rpm; do NUMBER=$(NUMBER) ARCH=$* go run $(NFPM) package -f scripts/package/nfpm.yml -p $$format -t $(DIST); done
	shopt -s nullglob; for file in $(DIST)/*~*; do mv "$$file" "$${file%\~*}-$${file##*\~}"; done
	$(BUILD_IMAGE) --platform linux/$* -t highlander:$(NUMBER) bin/release
	$(CONTAINERS) save -o $(DIST)/highlander-$(NUMBER)-image-$*.tar highlander:$(NUMBER)
	$(CONTAINERS) rmi highlander:$(NUMBER)

release-texts:
	@[[ "$(NUMBER)" =~ ^[0-9]+(\.[0-9]+){2}(-[0-9a-z.]+)?$$ ]] || { echo "expected a version such as 1.2.3 or v1.2.3-rc.1, got VERSION=$(VERSION)"; exit 1; }
	command -v $(CONTAINERS) >/dev/null || scripts/deps podman runc
	rm -rf $(DIST) bin/release && mkdir -p $(DIST) bin/release/data
	go run ./cmd/highlander man | gzip -9n >bin/release/highlander.1.gz
	for shell in bash zsh fish; do go run ./cmd/highlander completion $$shell >bin/release/completion.$$shell; done

clean:
	rm -rf bin dist
