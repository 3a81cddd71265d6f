# Everything a developer needs. `make demo` is for those who want to see it.
GO      ?= go
FUZZTIME ?= 10s
UNIT    = ./api/... ./bench/... ./cmd/... ./demo/... ./internal/...
# The Docker Engine of the tests: 20.10, 26, 28, 29, newest (that Debian packages) or system.
# $DOCKERD, if set, is used instead.
ENGINE ?= newest
WITH_ENGINE = DOCKERD="$${DOCKERD:-$$(scripts/engine.sh $(ENGINE))}" && export DOCKERD &&
# Without the paths of this checkout in them, packages are compiled once for all checkouts.
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath
# The skep that real engines are tested with.
export SKEP_BIN ?= $(CURDIR)/bin/skep
# Prints a line for each package and, at the end, what failed. `make check` has run vet.
GOTESTSUM = $(GO) tool gotestsum --format pkgname --format-hide-empty-pkg --jsonfile-timing-events bin/$@.json
GOTEST = $(GOTESTSUM) -- -vet=off

.PHONY: FORCE build packages docs generate setup setup-tests engine demo demo-down check quick test test-unit test-randomized test-simulation simulate test-integration test-oldest test-clients test-tools test-chaos test-packages test-long coverage durations bench bench-check fuzz clean

# Go gives its output a new time each time, also if it is the same. bin/skep keeps its own: the
# results of tests that use it are cached with it.
build:
	$(GO) build -o bin/build/skep ./cmd/skep
	@cmp -s bin/build/skep bin/skep || install bin/build/skep bin/skep

# Packages for Debian and Fedora, and container images, of the last commit.
packages:
	packaging/build.sh bin/packages

# Go from the .proto files; needs Debian's protobuf-compiler.
generate:
	api/generate.sh

# Installs Docker Engine from the distribution where it is missing.
setup:
	scripts/setup.sh

# ... and the servers that tests start.
setup-tests:
	scripts/setup.sh tests

# Downloads an engine for tests and says where it is: make engine ENGINE=28
engine: setup-tests
	@scripts/engine.sh $(ENGINE)

# Real engines where they can run, else simulated ones; the demo says which and
# why. DEMO=real or DEMO=simulated decides it.
demo: build bin/engines
	demo/demo.sh up $(DEMO)

demo-down: build bin/engines
	demo/demo.sh down

bin/engines: FORCE
	$(GO) build -o $@ ./demo/engines

check:
	@unformatted="$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go'))"; \
	  if [ -n "$$unformatted" ]; then echo "run gofmt -w on:"; echo "$$unformatted"; exit 1; fi
	$(GO) vet ./...
	$(GO) tool staticcheck ./...
	GO=$(GO) scripts/lint.sh
	$(GO) test ./internal/testing/arch
	$(GO) mod tidy -diff
	@$(GO) run ./cmd/skep-docs | diff docs/commands.md - || { echo "docs/commands.md is out of date: run make docs"; exit 1; }
	@$(GO) run ./cmd/skep-docs labels | diff docs/labels.md - || { echo "docs/labels.md is out of date: run make docs"; exit 1; }
	@$(GO) run ./cmd/skep-docs compose | diff docs/compose-keys.md - || { echo "docs/compose-keys.md is out of date: run make docs"; exit 1; }

# The reference of the command line, from the commands themselves, and the lists of features.
docs:
	$(GO) run ./cmd/skep-docs >docs/commands.md
	$(GO) run ./cmd/skep-docs labels >docs/labels.md
	$(GO) run ./cmd/skep-docs compose >docs/compose-keys.md
	$(GO) test ./internal/testing/arch -run '^(TestFeatures|TestProtocol)' -update

# An answer in about a minute: checks, the unit tests of packages that have changed, and a swarm
# of one real engine.
quick: check setup-tests build
	$(WITH_ENGINE) packages=$$(scripts/changed.sh | grep -v '^./test/'); [ -z "$$packages" ] || $(GO) test -vet=off $$packages
	$(WITH_ENGINE) $(GO) test -vet=off -count=1 -run '^TestSmoke$$' ./test/swarm

# CI also runs test-clients, test-oldest, test-tools and test-chaos.
test: test-unit test-randomized test-integration

# These try hundreds of cases, and the race detector makes them several times slower. All but the
# simulation have one goroutine; for that one, TestSwarm_hasNoDataRaces repeats some cases in test-unit.
RANDOMIZED = TestSwarm_keepsInvariantsAndConverges|TestUpToDate_|TestReconcile_convergesAfterRandomEvents
RANDOMIZED := $(RANDOMIZED)|TestUpdate_neverExceedsItsParallelism|TestLog_survivesAn?(PowerCut|Error)AtEveryOperation
RANDOMIZED := $(RANDOMIZED)|TestRead_noticesEveryFlippedBit
test-randomized: test-simulation
	$(GOTEST) -run '^($(RANDOMIZED))' \
	  $$(grep -rlE '^func ($(RANDOMIZED))' ./api ./bench ./cmd ./demo ./internal | sed 's|/[^/]*$$||' | sort -u | \
	  grep -vFx $(SIMULATION))

# With this overlay of Go's runtime, a seed gives the same run each time: see internal/testing/repeatable.
SIMULATION = ./internal/swarm/manager/simulation
OVERLAY = bin/overlay/overlay.json
$(OVERLAY): FORCE
	@$(GO) run ./internal/testing/repeatable/overlay $(@D)

test-simulation: $(OVERLAY)
	$(GOTEST) -overlay $(OVERLAY) -timeout 10m \
	  -run '^TestSwarm_(keepsInvariantsAndConverges|livesTheSameLifeForTheSameSeed)$$' $(SIMULATION)

# One life with its transcript, or many: make simulate ARGS='-seed 5', make simulate ARGS='-lives 500'
simulate: bin/simulation.test
	@cd $(SIMULATION) && "$(CURDIR)/$<" -test.run '^TestSwarm_keepsInvariantsAndConverges$$' -test.timeout 10h $(ARGS)

# Without -seed, run it in the folder of the simulation, where its testdata is.
bin/simulation.test: $(OVERLAY)
	@$(GO) test -c -vet=off -overlay $(OVERLAY) -o $@ $(SIMULATION)

# With -race, Go 1.26 crashes now and then when two timers of a test in virtual time are due at once.
test-unit: export GOTOOLCHAIN = $(shell GOTOOLCHAIN=go1.27.4 $(GO) version >/dev/null 2>&1 && echo go1.27.4 || echo local)
# The race detector would wait a second at the end of each package.
test-unit: export GORACE = atexit_sleep_ms=0
# Two packages at a time would leave the processors idle for a third of the time.
test-unit: setup-tests build
	$(WITH_ENGINE) $(GOTEST) -race -p 3 -timeout 10m -skip '^($(RANDOMIZED))' \
	  $$($(GO) list $(UNIT) | grep -v /internal/testing/arch$$) # that one is a check

# The longest packages start first, and with them those that mostly wait for timeouts: at the end they
# would leave the processors idle. TestSmoke is part of TestServices.
INTEGRATION = ./test/virtualengine ./test/swarm ./test/network ./test/docs ./test/upgrade ./test/images ./test/ha \
	  ./test/stores ./test/volumes \
	  $$($(GO) list ./test/... | grep -vE '/test/(ui|takeover|chaos)$$')
test-integration: setup-tests build
	$(WITH_ENGINE) $(GOTEST) -count=1 -p 4 -parallel 2 -timeout 30m -skip '^TestSmoke$$' $(INTEGRATION)

# Other people's clients against skep. Compose is built first, which takes minutes once. SHORT= runs
# them against a plain engine, too, to compare. Traefik, OpenTofu and Consul need `scripts/setup.sh conda`.
SHORT ?= -short
test-clients: setup-tests build
	scripts/setup.sh clients
	$(GO) -C test/clients tool -n github.com/skep/skep/test/clients/testcontainers >/dev/null
	$(GO) -C test/clients tool -n github.com/docker/compose/v5/cmd >/dev/null
	$(WITH_ENGINE) rerun=$$($(GO) tool -n gotestsum) && cd test/clients && $$rerun --format pkgname \
	  --jsonfile-timing-events ../../bin/test-clients.json -- -vet=off -count=1 -timeout 20m $(SHORT) .

# skep ui in Chromium, and skep takeover.
test-tools: setup-tests build
	GOOS=darwin $(GO) build ./internal/cli # skep ui runs there; without the main package, nothing is linked
	$(WITH_ENGINE) $(GOTEST) -count=1 -p 2 -parallel 2 -timeout 20m ./test/takeover ./test/ui

# Five real engines under faults. One fixed seed, or others: make test-chaos ARGS='-seed 7 -faults 300'
test-chaos: setup-tests build
	$(WITH_ENGINE) $(GOTEST) -count=1 -timeout 10h ./test/chaos $(ARGS)

# The packages of the last commit on a machine with systemd, from installation to removal.
test-packages: packages
	packaging/test.sh bin/packages

# What depends on the engine most, on the oldest one that is supported; networks between nodes
# are tested on it by TestVersions. It is left out where that one cannot be had, unless CI=true.
test-oldest: setup-tests build
	DOCKERD="$$(scripts/engine.sh 20.10)" || { [ "$$CI" != true ]; exit; }; export DOCKERD; \
	  $(GOTEST) -count=1 -short -p 1 -parallel 2 -timeout 30m \
	  -run '^(TestRun_options|TestRun_ports|TestImage_saveLoadImport|TestNetwork|TestTasks|TestPorts|TestImages|TestTakeover)$$' \
	  ./test/virtualengine ./test/executor ./test/swarm ./test/images ./test/takeover

# Randomized tests with new seeds, and much more of them; and tests on real engines that the others
# have no time for. Takes hours.
test-long: setup-tests build $(OVERLAY)
	export SKEP_TEST_LONG=1; status=0; \
	  $(GO) test -vet=off -overlay $(OVERLAY) -count=1 -timeout 10h $(SIMULATION) || status=1; \
	  $(WITH_ENGINE) $(GOTEST) -count=1 -timeout 10h ./api/... \
	  $$($(GO) list ./internal/... | grep -v /manager/simulation$$) \
	  ./test/chaos ./test/crash ./test/deploy ./test/ha ./test/imagegc ./test/images ./test/network ./test/stores \
	  ./test/swarm ./test/upgrade ./test/users ./test/virtualengine ./test/volumes && exit $$status

# The share of internal/ that the tests of make test execute.
coverage: setup-tests
	$(WITH_ENGINE) scripts/coverage.sh $(INTEGRATION) $(UNIT)

# How long each package and each test of the last run took, slowest first.
durations:
	@$(GO) run ./test/durations bin/test-*.json

bench:
	$(GO) test -run '^$$' -bench . -benchmem $(UNIT)

# Fails if managers need more allocations, memory, messages or requests to engines than is recorded, or if their
# latency under load is higher, in virtual time.
bench-check:
	$(GO) run ./bench/check

# Every fuzz target for a while: make fuzz FUZZTIME=5m
fuzz:
	@for pkg in $$($(GO) list $(UNIT)); do \
	  for target in $$($(GO) test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
	    echo "$$pkg $$target"; \
	    $(GO) test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) $$pkg || exit 1; \
	  done; \
	done

clean:
	rm -rf bin
