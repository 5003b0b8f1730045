# Everything one does with a checkout; `make` alone lists it.
#
# A target that says "each module" visits the root and the nested modules of go.work.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c

EACH := scripts/each-module

# golangci-lint is built from source once per version, for this checkout alone.
LINT_VERSION := v2.15.0
LINT := $(CURDIR)/.bin/golangci-lint-$(LINT_VERSION)

# The race detector needs a C compiler. Without one, tests run without it, but not in CI.
NO_RACE = no C compiler, so no race detector (CGO_ENABLED=0)
RACE = $(if $(filter 1,$(shell go env CGO_ENABLED)),-race,$(if $(filter true,$(CI)),$(error $(NO_RACE)),$(warning $(NO_RACE))))

COUNT ?= 3
BENCH ?= .
PLAN ?= full
RESULTS ?= benchmarks/results/results.json
FUZZTIME ?= 1m
SOAK ?= 30m
RELEASE = $(shell sed -n 's/^const release = "\(.*\)"$$/\1/p' chaos/upgrade/release_test.go)

# Packages of simulations take minutes under the race detector, and longer on a machine that others use too.
TIMEOUT := -timeout 30m

# Suites that measure time do not share the machine.
.NOTPARALLEL:

.PHONY: help
help: ## list the targets (this text)
	@awk -F ':.*### ' '/^[a-z-]+:.*### / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "more:"
	@awk -F ':.*[^#]## ' '/^[a-z-]+:.*[^#]## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# Each module alone, as its users get it, without the versions that the workspace agrees on. Lint runs vet. Most tests
# wait more than they compute, so more packages are tested at once than there are processors.
GO_TEST := GOWORK=off go test -vet=off -p $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN)))) $(TIMEOUT)

# Programs that tests build, and lint, use the same flags, or everything would be compiled a second time. Nobody debugs
# these binaries, and compiling takes two thirds of the time without inlined calls and without debug information.
test test-long test-containers test-all race repeat-changed repeat-virtual lint: export GOFLAGS := $(shell go env GOFLAGS) $(RACE) '-gcflags=all=-dwarf=false -l'

# What programs import. Its tests need nothing but Redis; those that take long are named TestProve. The queue comes first,
# because its tests wait for a minute, and other packages can be compiled meanwhile.
LIBRARY := ./redlock/taskqueue . ./clock/... ./quorum/... ./redlock/...

.PHONY: test
test: redis ### tests of the library, race detector on, in three minutes: the command to run before a commit
	$(GO_TEST) -short -skip '^TestProve' $(LIBRARY)
	@echo "All passed. The command, faults on real servers, databases and other languages are tested by: make test-long"

.PHONY: test-long
test-long: redis databases clients history ### what make test leaves out but containers, in short forms: also the command, the examples and faults on real servers
	$(GO_TEST) -short -run '^TestProve' $(LIBRARY)
	$(GO_TEST) -short ./cmd/... ./chaos/... ./benchmarks/...
	for module in examples redlock/redlockgocron redlock/redlockotel redlock/redlockprom; do (cd $$module && $(GO_TEST) -short ./...); done
	cd benchmarks/peers && $(GO_TEST) -short . ./rollout
	cd chaos/failover && $(GO_TEST) -short .

# The image is built from this machine's redis-server, so that the result does not depend on a registry.
.PHONY: test-containers
test-containers: redis docker ## the module chaos/containers in short form, with Redis containers that are killed and restarted under load
	cd chaos/containers && REDLOCK_REDIS_IMAGE=$${REDLOCK_REDIS_IMAGE:-local} $(GO_TEST) -short ./...

# These do not inherit the race detector from test-all: under it some simulations skip themselves, and a test of watermill
# has a race of its own.
simulate suites: export GOFLAGS := $(shell go env GOFLAGS)

.PHONY: test-all
test-all: redis databases clients history docker simulate suites ## every test of every module, also the long ones: before a release
	$(EACH) env $(GO_TEST) -skip '^TestProveSuites' ./...

# These three repeat tests in random order with 1, 2 and 8 processors, and print how often each test failed.
REPEAT := go run ./chaos/internal/repeat

.PHONY: race
race: redis databases clients docker ## each test COUNT times (3), beside busy loops; PACKAGES and TESTS pick some
	$(REPEAT) -busy -count $(COUNT) -run '$(TESTS)' $(PACKAGES)

# It leaves out the tests that start containers, which would outlive a test that is killed when the time is up, and the
# suites of other projects.
.PHONY: repeat-changed
repeat-changed: redis databases clients history ## the tests that were added or changed since the release, or since the commit SINCE, for FOR (4m)
	$(REPEAT) -changed-since $(or $(SINCE),$(RELEASE)) -for $(or $(FOR),4m) -skip-packages '/chaos/containers|/peers/suites' $(PACKAGES)

.PHONY: repeat-virtual
repeat-virtual: redis ## each test in virtual time, except simulations and models, 100 times with each number of processors, for at most FOR (45m)
	$(REPEAT) -virtual -count 300 -for $(or $(FOR),45m) -skip-packages '/(chaos|sim|fakeredis|quorumtest|termmodel|tokenmodel)$$' $(PACKAGES)

.PHONY: prove
prove: redis docker browser ### the figures this project claims, measured in full, one package at a time
	REDLOCK_PROVE=1 $(EACH) go test -count=1 -v -timeout 60m -p 1 -run '^TestProve' ./...

# Packages that only simulate: one goroutine at a time does all of it, so the race detector would find nothing, in minutes.
SIMULATORS := ./quorum/termmodel ./quorum/tokenmodel ./quorum/quorumtest ./chaos/internal/fakeredis

.PHONY: simulate
simulate: redis ## the simulation, on seeds 1 to 100 of each kind; FIRST and LAST choose others
	scripts/simulate
	go test -skip '^TestProve' $(SIMULATORS)

.PHONY: model
model: ## every state of larger models of the token protocol and of replicated groups; about seven minutes and 1 GB of memory
	REDLOCK_PROVE=1 go test -count=1 -v -timeout 60m -p 1 ./quorum/termmodel ./quorum/tokenmodel

.PHONY: upgrade
upgrade: redis history ## this version and the released one on the same servers, 20 times; and whether all its exports remain
	REDLOCK_PROVE=1 GOWORK=off go test $(RACE) -count=1 -v $(TIMEOUT) ./chaos/upgrade

.PHONY: installs
installs: redis history ## each module and the command, as committed, fetched from a git URL outside the checkout and run once
	GOWORK=off go test -count=1 -v $(TIMEOUT) -run '^TestModulesInstallFromGit$$' .

.PHONY: failover
failover: redis ## this lock, redsync and redislock under failovers of replicated Redis, 10 trials each, and under random faults for SOAK (30m)
	cd chaos/failover && REDLOCK_PROVE=1 REDLOCK_SOAK=$(SOAK) GOWORK=off go test -count=1 -v -timeout 0 .

.PHONY: versions
versions: ## what talks to servers, on each version of Redis and Valkey that Debian has; SERVERS='redis-6.0 valkey-*' picks some
	SKIP='^TestProve' SERVERS='$(SERVERS)' scripts/test-servers

.PHONY: suites
suites: redis ## the test suites of Vault, watermill, redsync and redislock against this lock; and of redis-py, if REDIS_PY names a checkout
	cd benchmarks/peers/suites && GOWORK=off go test -count=1 $(TIMEOUT)

# Compiling is most of its time, and a third faster with fewer garbage collections. Some tests wait, so one more mutant is
# tried at once than there are processors.
.PHONY: mutants
mutants: export GOGC ?= 400
mutants: export GOFLAGS := $(shell go env GOFLAGS) -gcflags=all=-dwarf=false '-ldflags=-s -w'
mutants: redis ## broken variants of the lock, each of which some test must notice; FLAGS=-all names all tests that do
	go run ./chaos/mutants -parallel $$(($$(getconf _NPROCESSORS_ONLN) + 1)) $(FLAGS)

# Chaos on real servers: SCENARIO names some, SEED chooses others' victims, CHAOS_FOR is how long each makes faults.
SCENARIO ?= all,broken
SEED ?= 1
CHAOS_FOR ?= 1m
CHAOS := go run ./chaos/containers/cmd/redlock-chaos --seed $(SEED)

.PHONY: chaos
chaos: redis docker ### every kind of fault on real servers in containers, about 50 minutes: a page in chaos/report
	$(CHAOS) --scenario $(SCENARIO) --for $(CHAOS_FOR) --out chaos/report

.PHONY: chaos-examples
chaos-examples: redis docker ## two such pages in chaos/examples: one of a good run, one of a lock that is broken on purpose
	$(CHAOS) --scenario mixed --for 1m --out chaos/examples/good
	$(CHAOS) --scenario broken --for 20s --out chaos/examples/broken

.PHONY: bench
bench: redis ### this lock beside others: figures and plots in benchmarks/results; PLAN=quick for a look
	cd benchmarks/peers && go run ./bench -plan $(PLAN) -out ../results

.PHONY: publish
publish: ## generate the tables and plots of docs/benchmarks.md and the README's headline from the last make bench, or from RESULTS
	go run ./benchmarks/publish $(RESULTS)

.PHONY: timeline
timeline: redis ## record redsync and this lock during a Redis restart, and draw the timeline in docs/benchmarks.md again
	cd benchmarks/peers && go run ./timeline ../publish/data/restart.json
	cd benchmarks/peers && go run ./timeline -failover ../publish/data/failover.json
	go run ./benchmarks/publish

.PHONY: growth
growth: redis ## whether ten and a hundred times as much work costs more than that, in five minutes; OLD=DIR measures another checkout beside this one
	go run ./benchmarks/growth $(if $(OLD),-old $(OLD))

.PHONY: microbench
microbench: redis ## Go benchmarks of each module; BENCH=regexp picks some
	$(EACH) go test -run '^$$' -bench '$(BENCH)' -benchmem ./...

.PHONY: fuzz
fuzz: redis ## every fuzz target of each module for FUZZTIME (1m)
	FUZZTIME=$(FUZZTIME) $(EACH) $(CURDIR)/scripts/fuzz

.PHONY: cover
cover: redis ## which share of the root module its tests reach; details in cover.out
	go test -coverpkg=./... -coverprofile=cover.out ./...
	go tool cover -func=cover.out | tail -n 1

# Systems for which dist builds the command.
SYSTEMS := linux/amd64 linux/arm64 linux/386 linux/arm darwin/amd64 darwin/arm64 windows/amd64 windows/arm64 freebsd/amd64

.PHONY: dist
dist: ## the command for each system, one file that needs nothing else, and their SHA-256 checksums: in the folder dist
	rm -rf dist
	mkdir dist
	for system in $(SYSTEMS); do \
		os=$${system%/*} arch=$${system#*/} suffix=; \
		[[ $$os != windows ]] || suffix=.exe; \
		GOWORK=off GOFLAGS= CGO_ENABLED=0 GOOS=$$os GOARCH=$$arch \
			go build -trimpath -ldflags='-s -w' -gcflags=all=-dwarf=false -o dist/redlock-$$os-$$arch$$suffix ./cmd/redlock; \
	done
	cd dist && sha256sum redlock-* > SHA256SUMS
	ls -l dist

.PHONY: lint
lint: $(LINT) luacheck ### gofmt, golangci-lint, which runs vet as well, luacheck, tidiness of each module, and whether other systems can build the command
	@unformatted=$$(gofmt -l .); \
		if [[ -n "$$unformatted" ]]; then echo "not formatted, run gofmt -w on:" $$unformatted >&2; exit 1; fi
	if command -v luacheck >/dev/null; then luacheck --quiet --no-color .; fi
	$(EACH) $(LINT) run
	$(EACH) go mod tidy -diff
	GOFLAGS= go test -run '^TestProveOtherSystems$$' .

.PHONY: fmt
fmt: $(LINT) ## format the code of each module as lint wants it
	$(EACH) $(LINT) fmt

.PHONY: tidy
tidy: ## go mod tidy in each module
	$(EACH) go mod tidy

.PHONY: golden
golden: ## regenerate the batch script (quorum/redisnode/internal/lua/generated) and the lock's dependencies (testdata/redlock-deps.golden)
	go test -run '^TestGeneratedScripts_AreCurrent$$' ./quorum/redisnode/internal/lua -update
	go test -run '^TestLockDependencies$$' . -update

.PHONY: reference
reference: redis ## generate the pages in docs/reference from the code
	REDLOCK_UPDATE=1 $(EACH) go test -count=1 -vet=off -run '^TestReference' ./...

.PHONY: redis databases clients history docker browser luacheck
redis databases clients history docker browser luacheck:
	@scripts/ensure $@

.PHONY: linter
linter: $(LINT)

$(LINT):
	@echo "building golangci-lint $(LINT_VERSION), once, in about three minutes"
	GOFLAGS= GOBIN=$(@D) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)
	mv $(@D)/golangci-lint $@
