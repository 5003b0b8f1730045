# The commands for a checkout. `make` lists the most important ones, and `make help-all` lists all.
#
# A target that says "each module" visits the root and the nested modules of go.work.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c

EACH := scripts/each-module

# scripts/steps runs targets of this file.
export MAKE
MAKEFLAGS += --no-print-directory

# golangci-lint is built from source once per version, for this checkout alone. The path is relative, because make would
# split it at a space in the name of the checkout.
LINT_VERSION := v2.15.0
LINT := .bin/golangci-lint-$(LINT_VERSION)

# The race detector needs a C compiler. Without one, tests run without it, but not in CI.
NO_RACE = no C compiler, so no race detector (CGO_ENABLED=0)
CGO := $(shell go env CGO_ENABLED)
RACE = $(if $(filter 1,$(CGO)),-race,$(if $(filter true,$(CI)),$(error $(NO_RACE)),$(warning $(NO_RACE))))

COUNT ?= 3
BENCH ?= .
PLAN ?= full
FUZZTIME ?= 1m
SOAK ?= 30m

# The commit with which check and the targets *-changed compare the working tree. scripts/base has the default.
BASE ?= $(SINCE)
BASE_COMMIT = $(or $(shell scripts/base '$(BASE)'),$(error no base commit))

# Packages of simulations take minutes under the race detector, and longer on a machine that others use too.
TIMEOUT := -timeout 45m

# Suites that measure time do not share the machine.
.NOTPARALLEL:

# A target is listed if its line ends with "## GROUP: description".
list = @echo "$(2)"; awk -F ':.*\#\# $(1): ' 'NF == 2 && /^[a-z-]+:/ { printf "  %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: help help-all
help:
	$(call list,first,Everyday targets:)
	@echo "make help-all also lists the targets that verify, measure and generate."

help-all:
	$(call list,first,Everyday targets:)
	$(call list,test,More tests:)
	$(call list,verify,Verify the guarantees:)
	$(call list,compatibility,Check compatibility:)
	$(call list,measure,Measure performance:)
	$(call list,generate,Generate files:)

# Every set of flags compiles the standard library and go-redis anew, so the everyday targets have only two: with and without
# the race detector. Programs that tests build inherit them. Nobody debugs these binaries, and compiling takes two thirds of
# the time without inlined calls and without debug information. Fewer garbage collections make the compiler faster still;
# -toolexec keeps that setting from the tests.
QUICK_BUILD := $(shell go env GOFLAGS) '-gcflags=all=-dwarf=false -l' '-toolexec=env GOGC=400'
WITHOUT_RACE := demo test test-long-e2e simulate-seeds simulate-models mutants mutants-changed
WITH_RACE := test-race test-changed test-long-library test-long-tools test-long-modules test-containers test-all upgrade lint lint-changed
$(WITHOUT_RACE): export GOFLAGS := $(QUICK_BUILD)
$(WITH_RACE) repeat: export GOFLAGS = $(QUICK_BUILD) $(RACE)

# By default, the race detector sleeps for a second before a program exits.
export GORACE ?= atexit_sleep_ms=0

PROCESSORS := $(shell getconf _NPROCESSORS_ONLN)

# Go reuses a cached result only if this value is the same. Package internal/testenv reads it. It notices by itself when
# redis-server is replaced, but not when a version manager's wrapper starts another version.
VERSIONS = TEST_PROGRAM_VERSIONS=$(firstword $(shell { redis-server --version || true; } 2>/dev/null | cksum))

# Each module alone, as its users get it, without the versions that the workspace agrees on. Lint runs vet. Most tests
# wait more than they compute, so more packages and tests run at once than there are processors.
GO_TEST = env GOWORK=off $(VERSIONS) go test -vet=off -p $$((2 * $(PROCESSORS))) -parallel 8 $(TIMEOUT)

# The long tests start more processes, and measure time. They are never cached, because Go cannot tell when a database, a
# client in another language or a program that a test builds has changed. If more of them run at once than this allows, they
# starve each other, and fail.
LONG_TEST = $(GO_TEST) -short -count=1 -p $(PROCESSORS) -parallel $(PROCESSORS)

# What programs import. Its tests need nothing but Redis; those that take long are named TestProve. The packages whose tests
# wait longest come first, so that other packages are compiled meanwhile.
LIBRARY := ./redlock/taskqueue ./redlock/reconfigure ./internal/checks/repo ./clock/... ./quorum/... ./redlock/stampede ./redlock/...

.PHONY: demo
demo: ## first: let eight workers share a lock while servers fail, for 15 seconds
	@echo "Compiling the demo. The first time, that takes about a minute."
	GOWORK=off go run ./cmd/redlock demo

.PHONY: test test-race
test: redis ## first: test every package of the library
test-race: redis ## first: test every package of the library with the race detector
test test-race:
	@echo "Compiling and testing the library."
	@scripts/report-skips "All passed. The command, faults on real servers, databases and other languages are tested by: make test-long" \
		$(GO_TEST) -short -skip '^TestProve' $(LIBRARY)

.PHONY: check
check: ## first: test, repeat, mutate and lint what differs from the commit BASE; run this before a commit
	@scripts/check '$(BASE)'

AFFECTED = go run -race=false ./internal/checks/affected -since $(BASE_COMMIT)

# A change to any file can fail the last two commands, which read the sources, the pages and the mutants.
.PHONY: test-changed
test-changed: export REDLOCK_REDIS_IMAGE ?= local
test-changed: redis ## test: the part of check that tests the changed packages with the race detector
	@$(AFFECTED) -parents $(GO_TEST) -short -skip '^TestProve'
	@$(AFFECTED) -tests TestProve $(LONG_TEST)
	@$(GO_TEST) -race=false -short -skip '^TestProve' ./internal/checks/repo
	@$(GO_TEST) -race=false -run FitTheCode ./internal/checks/mutants

# Its parts wait about half of the time, so they run in two chains beside each other.
.PHONY: test-long test-long-first test-long-second test-long-e2e test-long-tools test-long-library test-long-modules
test-long: redis databases clients history ## first: test the command, the examples and faults on real servers, in short form
	@scripts/report-skips "All passed." scripts/steps test-long-first+test-long-second

test-long-first:
	@$(MAKE) --keep-going test-long-e2e test-long-tools

test-long-second:
	@$(MAKE) --keep-going test-long-library test-long-modules

# These tests start the command thousands of times, which the race detector makes several times as slow. The packages of the
# command are tested with it below, and test-changed and test-all use it for these tests too.
E2E := ./cmd/redlock/internal/e2e

test-long-e2e:
	$(LONG_TEST) -parallel $$((2 * $(PROCESSORS))) $(E2E)

test-long-tools:
	$(LONG_TEST) $$(GOWORK=off go list -find ./chaos/... ./internal/... ./cmd/... ./benchmarks/... | grep -v '$(E2E:.%=%)$$')

# Linking a package's tests takes seconds, so this leaves out the packages without a slow test.
test-long-library:
	packages=$$(GOWORK=off go list -find $(LIBRARY) | sed 's|^github.com/quorumlock/quorumlock|.|'); \
	$(LONG_TEST) -run '^TestProve' \
		$$(for folder in $$packages; do if grep -qs '^func TestProve' $$folder/*_test.go; then echo $$folder; fi; done)

test-long-modules:
	status=0; \
	in_module() { (cd $$1 && shift && $(LONG_TEST) "$$@") || status=1; }; \
	in_module chaos/failover .; \
	in_module benchmarks/peers . ./rollout; \
	for module in examples redlock/redlockgocron redlock/redlockotel redlock/redlockprom; do in_module $$module ./...; done; \
	exit $$status

# The image is built from this machine's redis-server, so that the result does not depend on a registry.
.PHONY: test-containers
test-containers: redis docker compose ## test: kill and restart Redis containers under load, in short form
	cd chaos/containers && REDLOCK_REDIS_IMAGE=$${REDLOCK_REDIS_IMAGE:-local} \
		../../scripts/report-skips "All passed." $(LONG_TEST) ./...

# It does not inherit the race detector from test-all, because a test of watermill has a race of its own.
suites: export GOFLAGS := $(shell go env GOFLAGS)

.PHONY: test-all
test-all: redis databases clients history docker compose simulate suites ## test: run every test of every module in its long form; run this before a release
	scripts/report-skips "All passed." $(EACH) $(GO_TEST) -count=1 -parallel $(PROCESSORS) -skip '^TestProveSuites' ./...

# The target repeat runs tests in random order with 1, 2 and 8 processors, and prints how often each test failed. PACKAGES
# narrows the selection.
WHICH ?= all

# Each test that matches TESTS, COUNT times, beside busy loops.
REPEAT_all = -busy -count $(COUNT) -run '$(TESTS)'

# The tests that were added or changed since BASE. This leaves out the tests that start containers, which would outlive a
# test that is killed when the time is up, and the suites of other projects.
REPEAT_changed = -changed-since $(BASE_COMMIT) -for $(or $(FOR),4m) -skip-packages '/chaos/containers|/peers/suites'

# Each test in virtual time, except simulations and models, 100 times with each number of processors.
REPEAT_virtual = -virtual -count 300 -for $(or $(FOR),45m) -skip-packages '/(chaos|sim|fakeredis|quorumtest|termmodel|tokenmodel)$$'

.PHONY: repeat race repeat-changed repeat-virtual
repeat: ## test: find flaky tests by repeating them; WHICH=all, changed or virtual
	@scripts/ensure redis $(if $(filter all,$(WHICH)),databases clients history docker compose)
	go run -race=false ./internal/checks/repeat $(or $(REPEAT_$(WHICH)),$(error WHICH is "$(WHICH)", but must be all, changed or virtual)) $(PACKAGES)

race repeat-changed repeat-virtual: repeat
repeat-changed: WHICH = changed
repeat-virtual: WHICH = virtual

.PHONY: prove
prove: redis docker browser prometheus ## verify: run the tests behind the published claims at full size
	REDLOCK_PROVE=1 $(EACH) go test -count=1 -v -timeout 60m -p 1 -run '^TestProve' ./...

# Packages that only simulate: one goroutine at a time does all of it, so the race detector would find nothing, in minutes.
SIMULATORS := ./quorum/termmodel ./quorum/tokenmodel ./quorum/quorumtest ./internal/sim/fakeredis

.PHONY: simulate simulate-seeds simulate-models
simulate: simulate-seeds simulate-models ## verify: run each simulation profile with the seeds FIRST (1) to LAST (100)

simulate-seeds: redis
	scripts/simulate

simulate-models: redis
	$(GO_TEST) -skip '^TestProve' $(SIMULATORS)

.PHONY: model
model: ## verify: check the larger models of tokens and replicated groups; 5 minutes, 1 GB
	REDLOCK_PROVE=1 go test -count=1 -v -timeout 60m -p 1 ./quorum/termmodel ./quorum/tokenmodel

.PHONY: upgrade
upgrade: redis history ## compatibility: share servers with the released version, and compare the exported API
	REDLOCK_PROVE=1 GOWORK=off go test -count=1 -v $(TIMEOUT) ./internal/checks/upgrade

.PHONY: installs
installs: redis history ## compatibility: install each module and the command from a git URL
	GOWORK=off go test -count=1 -v $(TIMEOUT) -run '^TestModulesInstallFromGit$$' ./internal/checks/repo

TRIALS_FILE := benchmarks/results/trials.jsonl

# The scenarios and the three long soaks mostly wait, so they run at the same time.
.PHONY: failover
failover: redis ## verify: fail over replicated Redis in 10 trials per scenario, then soak for SOAK (30m)
	mkdir -p $(dir $(TRIALS_FILE))
	rm -f $(TRIALS_FILE)
	cd chaos/failover && REDLOCK_PROVE=1 REDLOCK_SOAK=$(SOAK) REDLOCK_TRIALS='$(CURDIR)/$(TRIALS_FILE)' GOWORK=off \
		go test -count=1 -v -timeout 0 -parallel 4 .

.PHONY: versions
versions: ## compatibility: test each Redis and Valkey version that Debian has, or those in SERVERS
	SKIP='^TestProve' SERVERS='$(SERVERS)' scripts/test-servers

.PHONY: suites
suites: redis ## compatibility: run the test suites of Vault, watermill, redsync, redislock and, with REDIS_PY, redis-py
	cd benchmarks/peers/suites && GOWORK=off go test -count=1 $(TIMEOUT)

# Some tests wait, so one more mutant is tried at once than there are processors. The program has a -toolexec of its own, so
# the compiler gets GOGC from the environment.
MUTANTS = go run ./internal/checks/mutants -parallel $$(($(PROCESSORS) + 1))
MUTANTS_FOR ?= 2m

.PHONY: mutants mutants-changed
mutants mutants-changed: export GOGC ?= 400
mutants: redis ## verify: check that a test catches each broken variant of the code; FLAGS=-all names all
	$(MUTANTS) $(FLAGS)

mutants-changed: redis ## verify: the part of check that tries the mutants whose file or test has changed, for MUTANTS_FOR (2m)
	$(MUTANTS) -since $(BASE_COMMIT) -for $(MUTANTS_FOR) $(FLAGS)

# Chaos on real servers: SCENARIO names some, SEED chooses others' victims, CHAOS_FOR is how long each makes faults.
SCENARIO ?= all,broken
SEED ?= 1
CHAOS_FOR ?= 1m
CHAOS := go run ./chaos/containers/cmd/redlock-chaos --seed $(SEED)

.PHONY: chaos
chaos: redis docker ## verify: inject every kind of fault into containers; 50 minutes, report in chaos/report
	$(CHAOS) --scenario $(SCENARIO) --for $(CHAOS_FOR) --out chaos/report

.PHONY: chaos-examples
chaos-examples: redis docker ## generate: the two sample reports in chaos/examples
	$(CHAOS) --scenario mixed --for 1m --out chaos/examples/good
	$(CHAOS) --scenario broken --for 20s --out chaos/examples/broken

.PHONY: bench
bench: redis ## measure: compare with other libraries; results in benchmarks/results; PLAN=quick is shorter, and tiny only checks that it runs
	@echo "Compiling the benchmarks and the other libraries. The first time, that takes several minutes."
	cd benchmarks/peers && go run ./bench -plan $(PLAN) -out ../results

# The results of bench, failover and chaos. Where one is empty, the stored figures of that command are used.
RESULTS ?= $(wildcard benchmarks/results/results.json)
TRIALS ?= $(wildcard $(TRIALS_FILE))
CAMPAIGN ?= $(wildcard chaos/report/results.json)

.PHONY: publish
publish: ## generate: the published tables and plots, from the last runs of bench, failover and chaos
	go run ./benchmarks/publish -trials '$(TRIALS)' -campaign '$(CAMPAIGN)' $(RESULTS)

.PHONY: timeline
timeline: redis ## generate: the timelines of a restart and a failover, from new recordings
	cd benchmarks/peers && go run ./timeline ../publish/data/restart.json
	cd benchmarks/peers && go run ./timeline -failover ../publish/data/failover.json
	go run ./benchmarks/publish

.PHONY: growth
growth: redis ## measure: check that cost grows no faster than the work; OLD=DIR compares another checkout
	go run ./benchmarks/growth $(if $(OLD),-old $(OLD))

.PHONY: microbench
microbench: redis ## measure: run the Go benchmarks that match BENCH
	$(EACH) go test -run '^$$' -bench '$(BENCH)' -benchmem ./...

.PHONY: fuzz
fuzz: redis ## test: run every fuzz target for FUZZTIME (1m)
	FUZZTIME=$(FUZZTIME) $(EACH) "$(CURDIR)/scripts/fuzz"

.PHONY: cover
cover: redis ## test: measure the statement coverage of the root module; details in cover.out
	go test -coverpkg=./... -coverprofile=cover.out ./...
	go tool cover -func=cover.out | tail -n 1

# Systems for which dist builds the command.
SYSTEMS := linux/amd64 linux/arm64 linux/386 linux/arm darwin/amd64 darwin/arm64 windows/amd64 windows/arm64 freebsd/amd64

.PHONY: dist
dist: ## generate: the command for each system, with checksums, in dist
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

# These rules take seconds for the whole project. TestProveOtherSystems type-checks the library and the command, but no
# tests and no other packages; make test and make test-long compile those. It is not cached, because Go would miss a new file.
define LINT_FILES
@unformatted=$$(gofmt -l .); \
	if [[ -n "$$unformatted" ]]; then echo "not formatted, run gofmt -w on:" $$unformatted >&2; exit 1; fi
if command -v luacheck >/dev/null; then luacheck --quiet --no-color .; fi
@$(GO_TEST) -race=false -count=1 -run '^TestProveOtherSystems$$' ./internal/checks/repo
endef

RUN_LINTER := "$(CURDIR)/$(LINT)" run --allow-parallel-runners

.PHONY: lint lint-changed
lint: $(LINT) luacheck ## first: check formatting, vet and lint rules, Lua, go.mod files, and builds for other systems
	$(EACH) $(RUN_LINTER)
	$(EACH) go mod tidy -diff
	$(LINT_FILES)

lint-changed: $(LINT) luacheck ## test: the part of check that lints the changed packages
	@$(AFFECTED) $(RUN_LINTER)
	@$(AFFECTED) sh -c 'go mod tidy -diff'
	$(LINT_FILES)

.PHONY: fmt
fmt: $(LINT) ## first: format the code as lint requires
	$(EACH) "$(CURDIR)/$(LINT)" fmt

.PHONY: tidy
tidy: ## generate: go.mod and go.sum of each module
	$(EACH) go mod tidy

.PHONY: golden
golden: ## generate: the assembled Lua scripts, and the list of the dependencies of the lock
	REDLOCK_UPDATE=1 go test -count=1 -run '^TestGeneratedScripts_' ./quorum/redisnode/internal/lua
	REDLOCK_UPDATE=1 go test -count=1 -run '^TestLockDependencies$$' ./internal/checks/repo

.PHONY: reference
reference: redis ## generate: docs/reference, from the code
	REDLOCK_UPDATE=1 $(EACH) go test -count=1 -vet=off -run '^TestReference' ./...

.PHONY: redis databases clients history docker compose browser prometheus luacheck
redis databases clients history docker compose browser prometheus luacheck:
	@scripts/ensure $@

# go mod tidy downloads every module that the tests and the linter load. lint reports its findings.
.PHONY: downloads
downloads:
	@$(EACH) go mod tidy -diff >/dev/null || true

.PHONY: linter
linter: $(LINT)

$(LINT):
	@echo "building golangci-lint $(LINT_VERSION), once, in about three minutes"
	GOFLAGS= GOBIN="$(CURDIR)/$(@D)" go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)
	mv $(@D)/golangci-lint $@
