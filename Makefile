# The commands for a checkout. `make` lists the most important ones, and `make help-all` lists all.
#
# A target that says "each module" visits the root and the nested modules of go.work.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c

EACH := scripts/each-module
ENSURE := @scripts/ensure

# scripts/run-steps runs targets of this file.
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

# BASE is the commit with which check compares the working tree. scripts/base has the default.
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
WITHOUT_RACE := demo test simulate mutants mutants-changed
WITH_RACE := test-race test-changed test-long test-containers test-all upgrade lint lint-changed
$(WITHOUT_RACE): export GOFLAGS := $(QUICK_BUILD)
$(WITH_RACE): export GOFLAGS = $(QUICK_BUILD) $(RACE)

# By default, the race detector sleeps for a second before a program exits.
export GORACE ?= atexit_sleep_ms=0

PROCESSORS := $(shell getconf _NPROCESSORS_ONLN)

# STALL=700 freezes each test binary for 700 ms again and again, which shows the tests that need a quick machine.
STALLS = $(if $(STALL),-exec '"$(CURDIR)/scripts/stall" $(STALL)')

# Each module alone, as its users get it, without the versions that the workspace agrees on. Lint runs vet. Results are never
# cached, because Go cannot tell when a server or another program has changed. Most tests wait more than they compute, so more
# packages and tests run at once than there are processors.
GO_TEST = env GOWORK=off go test -count=1 -vet=off -p $$((2 * $(PROCESSORS))) -parallel 8 $(TIMEOUT) $(STALLS)

# The long tests start more processes, and measure time. If more of them run at once than this allows, they starve each
# other, and fail.
LONG_TEST = $(GO_TEST) -short -p $(PROCESSORS) -parallel $(PROCESSORS)

# What programs import. Its tests need nothing but Redis; those that take long are named TestProve. The packages whose tests
# wait longest come first, so that other packages are compiled meanwhile.
LIBRARY := ./redlock/taskqueue ./redlock/reconfigure ./internal/checks/repo ./clock/... ./quorum/... ./redlock/stampede ./redlock/...

.PHONY: demo
demo: ## first: let eight workers share a lock while servers fail, for 15 seconds
	@echo "Compiling the demo. The first time, that takes about a minute."
	GOWORK=off go run ./cmd/redlock demo

.PHONY: test test-race
test: ## first: test every package of the library; STALL=700 imitates a busy machine
test-race: ## first: test every package of the library with the race detector
test test-race:
	$(ENSURE) redis
	@echo "Compiling and testing the library."
	@scripts/report-skips "All passed. The command, faults on real servers, databases and other languages are tested by: make test-long" \
		$(GO_TEST) -short -skip '^TestProve' -timeout 20m $(LIBRARY)

.PHONY: test-long
test-long: ## first: test the command, the examples and faults on real servers, in short form
	$(ENSURE) redis databases clients history
	@scripts/report-skips "All passed." scripts/test-long $(LONG_TEST)

.PHONY: check
check: ## first: test, repeat, mutate and lint what differs from the commit BASE; run this before a commit
	@scripts/check '$(BASE)'

.PHONY: release
release: ## first: run every long check, which takes hours; run it again to continue after an interruption
	@scripts/release

AFFECTED = go run -race=false ./internal/checks/affected -since $(BASE_COMMIT)

# The targets *-changed are the steps of check. A change to any file can fail the last two commands of this one, which read
# the sources, the pages and the mutants.
.PHONY: test-changed
test-changed: export REDLOCK_REDIS_IMAGE ?= local
test-changed:
	$(ENSURE) redis
	@$(AFFECTED) -parents $(GO_TEST) -short -skip '^TestProve'
	@$(AFFECTED) -tests TestProve $(LONG_TEST)
	@$(AFFECTED) -tests Test $(GO_TEST) -short -skip '^TestProve' -count=$(COUNT) -cpu 1,2,8 -shuffle on
	@$(GO_TEST) -race=false -short -skip '^TestProve' ./internal/checks/repo
	@$(GO_TEST) -race=false -run FitTheCode ./internal/checks/mutants

# The image is built from this machine's redis-server, so that the result does not depend on a registry.
.PHONY: test-containers
test-containers: ## test: kill and restart Redis containers under load, in short form
	$(ENSURE) redis docker compose
	cd chaos/containers && REDLOCK_REDIS_IMAGE=$${REDLOCK_REDIS_IMAGE:-local} \
		../../scripts/report-skips "All passed." $(LONG_TEST) ./...

.PHONY: test-all
test-all: ## test: run every test of every module in its long form, with the race detector
	$(ENSURE) redis databases clients history docker compose
	scripts/report-skips "All passed." $(EACH) $(GO_TEST) -parallel $(PROCESSORS) -skip '^TestProveSuites' ./...

# The targets failover, model, upgrade and suites run these packages at full size.
PROVED_ELSEWHERE := /(chaos/failover|termmodel|tokenmodel|checks/upgrade|peers/suites)$$

.PHONY: prove
prove: ## verify: run the tests behind the published claims at full size, unless another target does
	$(ENSURE) redis databases clients docker browser prometheus
	REDLOCK_PROVE=1 go test -count=1 -v -timeout 4h -p 1 -run '^TestProve' $$(go list work | grep -Ev '$(PROVED_ELSEWHERE)')

# Packages that only simulate: one goroutine at a time does all of it, so the race detector would find nothing, in minutes.
SIMULATORS := ./quorum/termmodel ./quorum/tokenmodel ./quorum/quorumtest ./internal/sim/fakeredis

.PHONY: simulate
simulate: ## verify: run each simulation profile with the seeds FIRST (1) to LAST (100)
	$(ENSURE) redis
	scripts/simulate
	$(GO_TEST) -skip '^TestProve' $(SIMULATORS)
	$(GO_TEST) -short -run '^TestProveProgress$$' ./redlock/internal/progress

.PHONY: model
model: ## verify: check the larger models of tokens and replicated groups; 5 minutes, 1 GB
	REDLOCK_PROVE=1 go test -count=1 -v -timeout 60m -p 1 ./quorum/termmodel ./quorum/tokenmodel

.PHONY: upgrade
upgrade: ## compatibility: share servers with the released version, compare the exported API, and install each module
	$(ENSURE) redis history
	REDLOCK_PROVE=1 GOWORK=off go test -count=1 -v $(TIMEOUT) ./internal/checks/upgrade
	GOFLAGS="$${GOFLAGS% -race}" GOWORK=off go test -count=1 -v $(TIMEOUT) -run '^TestModulesInstallFromGit$$' ./internal/checks/repo

TRIALS_FILE := benchmarks/results/trials.jsonl

# The scenarios and the three long soaks mostly wait, so they run at the same time.
.PHONY: failover
failover: ## verify: fail over replicated Redis in 10 trials per scenario, then soak for SOAK (30m)
	$(ENSURE) redis
	mkdir -p $(dir $(TRIALS_FILE))
	rm -f $(TRIALS_FILE)
	cd chaos/failover && REDLOCK_PROVE=1 REDLOCK_SOAK=$(SOAK) REDLOCK_TRIALS='$(CURDIR)/$(TRIALS_FILE)' GOWORK=off \
		go test -count=1 -v -timeout 0 -parallel 4 .

.PHONY: versions
versions: ## compatibility: test each Redis and Valkey version that Debian has, or those in SERVERS
	SKIP='^TestProve' SERVERS='$(SERVERS)' scripts/test-servers

.PHONY: suites
suites: ## compatibility: run the test suites of Vault, watermill, redsync, redislock and, with REDIS_PY, redis-py
	$(ENSURE) redis
	cd benchmarks/peers/suites && GOWORK=off go test -count=1 $(TIMEOUT)

# Some tests wait, so one more mutant is tried at once than there are processors. The program has a -toolexec of its own, so
# the compiler gets GOGC from the environment.
MUTANTS = go run ./internal/checks/mutants -parallel $$(($(PROCESSORS) + 1))

.PHONY: mutants mutants-changed
mutants mutants-changed: export GOGC ?= 400
mutants: ## verify: check that a test catches each broken variant of the code
	$(ENSURE) redis
	$(MUTANTS) $(FLAGS)

mutants-changed:
	$(ENSURE) redis
	$(MUTANTS) -since $(BASE_COMMIT) $(FLAGS)

# Chaos on real servers: SCENARIO names some, SEED chooses others' victims, CHAOS_FOR is how long each makes faults.
SCENARIO ?= all,broken
SEED ?= 1
CHAOS_FOR ?= 1m
CHAOS := go run ./chaos/containers/cmd/redlock-chaos --seed $(SEED)

.PHONY: chaos
chaos: ## verify: inject every kind of fault into containers; 50 minutes, report in chaos/report
	$(ENSURE) redis docker
	$(CHAOS) --scenario $(SCENARIO) --for $(CHAOS_FOR) --out chaos/report

.PHONY: chaos-examples
chaos-examples: ## generate: the two sample reports in chaos/examples
	$(ENSURE) redis docker
	$(CHAOS) --scenario mixed --for 1m --out chaos/examples/good
	$(CHAOS) --scenario broken --for 20s --out chaos/examples/broken

# The packages with benchmarks that compare two configurations of this project.
RATIOS := ./benchmarks ./redlock/taskqueue ./cmd/redlock/internal/e2e

.PHONY: bench
bench: ## first: compare with other libraries; PLAN=quick is shorter, and tiny only checks that it runs
	$(ENSURE) redis $(if $(filter quick tiny,$(PLAN)),,clients)
	@echo "Compiling the benchmarks and the other libraries. The first time, that takes several minutes."
	cd benchmarks/peers && go run ./bench -plan $(PLAN) -out ../results
	$(if $(filter quick tiny,$(PLAN)),,go test -p 1 -run '^$$' -bench '^BenchmarkRatio' -benchtime 1x $(TIMEOUT) $(RATIOS) | tee benchmarks/results/ratios.txt)

# The results of bench, failover and chaos. Where one is empty, the stored figures of that command are used.
RESULTS ?= $(wildcard benchmarks/results/results.json)
TRIALS ?= $(wildcard $(TRIALS_FILE))
CAMPAIGN ?= $(wildcard chaos/report/results.json)

.PHONY: publish
publish: ## generate: the published tables and plots, from the last runs of bench, failover and chaos
	go run ./benchmarks/publish -trials '$(TRIALS)' -campaign '$(CAMPAIGN)' $(RESULTS)

.PHONY: timeline
timeline: ## generate: the timelines of a restart and a failover, from new recordings
	$(ENSURE) redis
	cd benchmarks/peers && go run ./timeline ../publish/data/restart.json
	cd benchmarks/peers && go run ./timeline -failover ../publish/data/failover.json
	go run ./benchmarks/publish

.PHONY: growth
growth: ## measure: check that cost grows no faster than the work; OLD=DIR compares another checkout
	$(ENSURE) redis
	go run ./benchmarks/growth $(if $(OLD),-old $(OLD))

.PHONY: microbench
microbench: ## measure: run the Go benchmarks that match BENCH
	$(ENSURE) redis
	$(EACH) go test -run '^$$' -bench '$(BENCH)' -benchmem ./...

.PHONY: fuzz
fuzz: ## test: run every fuzz target for FUZZTIME (1m)
	$(ENSURE) redis
	FUZZTIME=$(FUZZTIME) $(EACH) "$(CURDIR)/scripts/fuzz"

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
# tests and no other packages; make test and make test-long compile those.
define LINT_FILES
@unformatted=$$(gofmt -l .); \
	if [[ -n "$$unformatted" ]]; then echo "not formatted, run gofmt -w on:" $$unformatted >&2; exit 1; fi
if command -v luacheck >/dev/null; then luacheck --quiet --no-color .; fi
@$(GO_TEST) -race=false -run '^TestProveOtherSystems$$' ./internal/checks/repo
endef

RUN_LINTER := "$(CURDIR)/$(LINT)" run --allow-parallel-runners

.PHONY: lint lint-changed
lint: $(LINT) ## first: check formatting, vet and lint rules, Lua, go.mod files, and builds for other systems
	$(ENSURE) luacheck
	$(EACH) $(RUN_LINTER)
	$(EACH) go mod tidy -diff
	$(LINT_FILES)

lint-changed: $(LINT)
	$(ENSURE) luacheck
	@$(AFFECTED) $(RUN_LINTER)
	@$(AFFECTED) sh -c 'go mod tidy -diff'
	$(LINT_FILES)

.PHONY: fmt
fmt: $(LINT) ## first: format the code and tidy each go.mod, as lint requires
	$(EACH) "$(CURDIR)/$(LINT)" fmt
	$(EACH) go mod tidy

.PHONY: golden
golden: ## generate: the assembled Lua scripts, and the list of the dependencies of the lock
	REDLOCK_UPDATE=1 go test -count=1 -run '^TestGeneratedScripts_' ./quorum/redisnode/internal/lua
	REDLOCK_UPDATE=1 go test -count=1 -run '^TestLockDependencies$$' ./internal/checks/repo

.PHONY: reference
reference: ## generate: docs/reference, from the code
	$(ENSURE) redis
	REDLOCK_UPDATE=1 $(EACH) go test -count=1 -vet=off -run '^TestReference' ./...

$(LINT):
	@echo "building golangci-lint $(LINT_VERSION), once, in about three minutes"
	GOFLAGS= GOBIN="$(CURDIR)/$(@D)" go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)
	mv $(@D)/golangci-lint $@
