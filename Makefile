# Every way to build, try and test this repository. `make help` lists them.
#
# The demo, the tests and the checks use cargo's profile dev; benchmarks and long trials use release; what is
# packaged uses tuned. One directory holds what was built: CARGO_TARGET_DIR, or target. Plain cargo shares it.

CARGO ?= cargo
ROUNDS ?= 1000
KILLS ?= 100
GIB ?= 8
MINUTES ?= 10
SINCE ?= HEAD~1
SEEDS ?= 2000
PREFIX ?= $(or $(CARGO_HOME),$(HOME)/.cargo)
PACKAGE_PREFIX ?= example
# `make install` leaves the tuning out, unless TUNING is given.
INSTALL_TUNING := $(TUNING)
TUNING ?= lto unit pgo
BENCH_ARGS ?=
CRATE ?=
TEST ?=
TARGET_DIR := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
export CARGO_TARGET_DIR := $(TARGET_DIR)
SCENARIO_DOCS := $(TARGET_DIR)/scenario-docs
TUNED_SERVER := $(TARGET_DIR)/tuned/raft-server
# The program of the trials, of bench-peers and of etcd-sizes. One that the command line names is used as it is.
SERVER := $(TARGET_DIR)/release/raft-server
SERVER_BUILD := $(if $(filter command line,$(origin SERVER)),,release-server)
override SERVER := $(abspath $(SERVER))

# The accelerator (docs/internals/decisions/0001-build-profiles.md). Cargo rebuilds nothing when these two variables change.
ifneq ($(ACCELERATE),no)
export PATH := $(CURDIR)/scripts/accelerator:$(PATH)
export RUSTC_WRAPPER ?= $(CURDIR)/scripts/accelerator/rustc-wrapper
endif

COMMON_TARGETS := demo test check install build package book bench chaos acceptance
DESCRIBE = sed -n 's/^\($(1)\):.*\#\# \(.*\)/  \1\t\2/p' $(MAKEFILE_LIST) | expand -t 22

.DEFAULT_GOAL := help
.PHONY: api api-lists python book deny advisories minimum-rust macos release-checks
.PHONY: help prerequisites release-prerequisites build install demo test test-thorough check fmt clippy docs no-std features tidy recordings packages git-dependencies
.PHONY: guard bench bench-groups bench-service bench-peers etcd-sizes bench-core-peers bench-node-peers allocations endurance oversubscribed limits bounded-disk failover install-bench large crashloop swarm server-swarm coverage mutants mutants-listed mutants-generated fuzz chaos scenario-docs specification etcd-specification
.PHONY: etcd-compare etcd-deployments etcd-go etcd-robustness etcd-suites etcd-live-move etcd-clients etcd-migration kubernetes on-kubernetes self-repair patroni alerts runbooks incidents witnesses narrow-link
.PHONY: server release-server tuned benchmarks debug-build lint instructions outside acceptance package package-test ten-minutes dashboard-pictures upgrade-groups

help:
	@printf 'usage: make TARGET\n\n'
	@$(foreach target,$(COMMON_TARGETS),$(call DESCRIBE,$(target));)
	@printf '\nFor contributors and releases:\n\n'
	@$(call DESCRIBE,[a-z-]*) | grep -v $(foreach target,$(COMMON_TARGETS),-e '^  $(target) ')

prerequisites:
	@scripts/prerequisites.sh

release-prerequisites:
	@scripts/prerequisites.sh release

python:
	@bash -c 'source scripts/debian.sh && { command -v python3 >/dev/null || install_packages python3; }'

# Its package alone: with the whole workspace it would get the features that tests turn on.
release-server: release-prerequisites
	$(CARGO) build --release --locked -p raft-server

server: $(SERVER_BUILD)
	@[ -x "$(SERVER)" ] || { echo "SERVER is $(SERVER), which is no program" >&2; exit 1; }

benchmarks: release-server
	$(CARGO) build --release -p bench -p peers-bench

debug-build: prerequisites
	$(CARGO) build --workspace --bin raft-server

build: benchmarks ## Build the programs raft-server and raft-testkit and the benchmarks, optimised
	$(CARGO) build --release -p raft-testkit

tuned: release-prerequisites ## Build raft-server as it is packaged, in tuned/ of the target directory; takes TUNING
	@STATIC=yes scripts/tuned_build.sh "$(TARGET_DIR)" $(TUNING)

install: release-prerequisites ## Build the program raft-server, optimised, and copy it to PREFIX/bin
	@scripts/tuned_build.sh "$(TARGET_DIR)" $(INSTALL_TUNING)
	mkdir -p "$(PREFIX)/bin"
	install "$(TUNED_SERVER)" "$(PREFIX)/bin"

package: tuned ## Build a Debian package, a static tarball and the files of a container image, in package/ of the target directory
	@command -v cargo-deb >/dev/null || $(CARGO) install --locked cargo-deb@3.8.0
	@scripts/package/build.sh "$(TUNED_SERVER)" "$(TARGET_DIR)/package"

package-test: package ## Install, start, upgrade and remove the packages in a clean Debian with systemd; needs root
	@scripts/package/test.sh "$(TARGET_DIR)/package"

ten-minutes: package ## Set up a cluster on three clean machines as the manual says; KEEP=1 leaves them running; needs root
	@scripts/package/ten_minutes.sh "$(TARGET_DIR)/package"

demo: debug-build ## Start three nodes, kill the leader, show that no write is lost
	@scripts/demo.sh "$(TARGET_DIR)/debug/raft-server"

test: prerequisites ## Run every test; CRATE=store those of one crate, TEST=word those with a word in their name
	@scripts/test.sh "$(TARGET_DIR)" "$(CRATE)" "$(TEST)"

test-thorough: ## Run every test, with the seeds that `make test` leaves out
	@THOROUGH=1 $(MAKE) --no-print-directory test

check: fmt tidy recordings lint clippy docs api-lists no-std features outside deny instructions ## Check format, lints, documentation, API lists, features, licences and the cost of a commit

book: scenario-docs ## Build the manual as a searchable book, in book/ of the target directory
	@bash -c 'source scripts/tools.sh && find_tool "$$1" mdbook && scripts/book.py "$$@"' \
		bash "$(TARGET_DIR)" "$(SCENARIO_DOCS)"

acceptance: python ## Run the long trials that have not passed with these sources, and show one table; takes TRIALS, SERVER and RERUN
	@SERVER="$(if $(SERVER_BUILD),,$(SERVER))" scripts/acceptance.sh "$(TARGET_DIR)"

fmt:
	$(CARGO) fmt --all -- --check

clippy: prerequisites
	$(CARGO) clippy --workspace --all-targets -- -D warnings

docs: prerequisites
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --lib --no-deps

api: prerequisites python ## Rewrite the lists of the public API in api/
	@scripts/api/listing.py "$(TARGET_DIR)" write

api-lists: prerequisites python
	@scripts/api/listing.py "$(TARGET_DIR)" check

tidy: ## Check the rules of the repository: links, layout, terms, manifests; takes seconds
	$(CARGO) test --quiet -p tidy

lint: ## Check scripts with shellcheck, ruff, mypy and go vet
	@scripts/lint.sh "$(TARGET_DIR)"

instructions: ## Count the instructions of raft-core for one commit, and compare them with a bound; needs valgrind
	@scripts/instructions.sh "$(TARGET_DIR)"

outside: prerequisites
	@scripts/outside.sh "$(TARGET_DIR)"

no-std:
	@scripts/no_std.sh

features:
	@scripts/features.sh

recordings: ## Check that the data which releases have written is unchanged
	@scripts/recordings.sh

release-checks: minimum-rust macos advisories packages book upgrade-groups crashloop self-repair server-swarm fuzz
release-checks: test-thorough bounded-disk install-bench etcd-sizes large package-test ten-minutes etcd-specification
release-checks: ## Run each check that is neither in .ci/run nor in acceptance; takes hours, and needs root

minimum-rust: prerequisites
	@scripts/release_checks.sh "$(TARGET_DIR)" $@

macos: prerequisites
	@scripts/release_checks.sh "$(TARGET_DIR)" $@

deny:
	@scripts/release_checks.sh "$(TARGET_DIR)" deny

advisories: ## Look the dependencies up in the RustSec database of vulnerabilities
	@scripts/release_checks.sh "$(TARGET_DIR)" advisories

packages: git-dependencies ## Package the crates, also as PACKAGE_PREFIX-NAME, and build them from the packages
	@scripts/packages.sh "$(TARGET_DIR)" "$(PACKAGE_PREFIX)"

git-dependencies: debug-build ## Build the examples of the documents outside of the checkout, with their dependency lines
	@scripts/git_dependencies.sh "$(TARGET_DIR)"

bench: ONLY = core-bench storage-bench node-bench transport-bench testkit-bench load
bench: benchmarks ## Run the short benchmarks, or with ONLY=NAME one program of bench/README.md; takes BENCH_ARGS
	$(if $(filter testkit-bench,$(ONLY)),$(CARGO) build --release -p bench --features nodes --bin testkit-bench)
	@set -e; for program in $(ONLY); do "$(TARGET_DIR)/release/$$program" $(BENCH_ARGS); done

bench-peers: server release-prerequisites ## Measure raft-server and etcd side by side, in alternating turns; takes BENCH_ARGS and SERVER
	@scripts/bench_peers.sh "$(TARGET_DIR)" --server "$(SERVER)" $(BENCH_ARGS)

bench-groups: ## Measure hosts of thousands of groups, and dragonboat beside them; takes BENCH_ARGS
	$(CARGO) build --release -p bench-groups
	@bash -c 'source scripts/go.sh && find_go "$$1" && go -C bench/groups/dragonboat build -o "$$1/release/dragonboat-host"' \
		bash "$(TARGET_DIR)" || echo "dragonboat-host was not built: the row dragonboat needs it, and Go to build it" >&2
	"$(TARGET_DIR)/release/bench-groups" $(BENCH_ARGS)

guard: release-server ## Fail if this checkout needs more time, memory or I/O than the last release
	@scripts/guard.sh "$(TARGET_DIR)"

bench-service: ## Measure what waiters, timers and snapshots cost a typed service
	$(CARGO) run --release -p bench-service

upgrade-groups: prerequisites ## Upgrade hosts of many groups, and hosts of shards, from the last release under load, and roll them back
	@scripts/upgrade_groups.sh "$(TARGET_DIR)"

bench-core-peers: benchmarks ## Measure raft-core and raft-rs side by side, in alternating turns
	cd bench/peers/raft-rs && CARGO_TARGET_DIR="$(TARGET_DIR)/peers" $(CARGO) run --release -- \
		--core-bench "$(TARGET_DIR)/release/core-bench" --json "$(TARGET_DIR)/bench/core-peers.json" $(BENCH_ARGS)

bench-node-peers: ## Measure the node and openraft side by side, in alternating turns; takes BENCH_ARGS
	cd bench/peers/openraft && CARGO_TARGET_DIR="$(TARGET_DIR)/peers" $(CARGO) run --release -- \
		--directory "$(TARGET_DIR)" --json "$(TARGET_DIR)/bench/node-peers.json" $(BENCH_ARGS)

# Short names for `make bench ONLY=PROGRAM BENCH_ARGS=...`.
allocations: RUN = allocations-bench
endurance: RUN = endurance --minutes $(MINUTES)
etcd-sizes: RUN = etcd-sizes --server "$(SERVER)"
failover: RUN = load --failovers-only --failovers $(KILLS) --json "$(TARGET_DIR)/bench/failover.json"
large: RUN = large --gib $(GIB)
limits: RUN = limits --server "$(SERVER)" --peers "$(TARGET_DIR)/bench/peers.json"
oversubscribed: RUN = endurance --minutes $(MINUTES) --oversubscribe 4
bounded-disk: RUN = bounded-disk
install-bench: RUN = install-bench
allocations bounded-disk endurance etcd-sizes failover install-bench large limits oversubscribed: benchmarks
	"$(TARGET_DIR)/release/"$(RUN) $(BENCH_ARGS)

crashloop: prerequisites ## Kill leaders, wipe and change members ROUNDS times under load; count what was lost
	CRASH_LOOP_ROUNDS=$(ROUNDS) $(CARGO) test -p raft-server -p same-features --test main -- \
		--nocapture --exact process::crash_loop::no_acknowledged_write_is_lost

chaos: server ## Run processes under faults of all kinds for MINUTES; verify what the clients saw; RELEASED_PROGRAM is the last release's program, or none
	$(CARGO) build --workspace --bin chaos
	@scripts/chaos.sh "$(TARGET_DIR)" "$(SERVER)" "$(MINUTES)" "$(RELEASED_PROGRAM)"

witnesses: server ## Measure a witness beside a store of 2 GiB, and judge each figure; takes BENCH_ARGS
	$(CARGO) build --workspace --bin witnesses
	"$(TARGET_DIR)/debug/witnesses" --server "$(SERVER)" $(BENCH_ARGS)

narrow-link: server ## Send the largest entry, a backlog and a snapshot over a narrow link; fail after a needless election
	@scripts/narrow_link.sh "$(SERVER)" entry udp 1 40
	@scripts/narrow_link.sh "$(SERVER)" entries udp 1 40
	@scripts/narrow_link.sh "$(SERVER)" snapshot udp 1 40
	@scripts/narrow_link.sh "$(SERVER)" entries tcp 4 40

etcd-compare: server ## Send the same requests to raft-server and to etcd; compare the responses
	@scripts/etcd/compare.sh "$(SERVER)"

etcd-clients: server ## Run client libraries of etcd against raft-server
	@BUILD_DIR="$(TARGET_DIR)/etcd-client" scripts/etcd/clients.sh "$(SERVER)"

etcd-migration: ETCD_RELEASES = $(abspath $(TARGET_DIR))/tools/etcd-releases
etcd-migration: server ## Move data from etcd to three nodes and back; start on the directories of etcd 3.4 to 3.7; takes TESTS
	@scripts/etcd/releases.sh "$(TARGET_DIR)"
	@PATH="$(ETCD_RELEASES)/3.7:$$PATH" scripts/etcd/migration.py "$(SERVER)"
	@PATH="$(ETCD_RELEASES)/3.7:$$PATH" scripts/etcd/in_place.py "$(SERVER)"
	@ETCD_RELEASES="$(ETCD_RELEASES)" scripts/etcd/releases.py "$(SERVER)"

etcd-live-move: server ## Move a control plane of Kubernetes under load from etcd to three nodes; show the pause
	@scripts/etcd/live_move.py "$(SERVER)"

etcd-deployments: server ## Start from the flags and certificates of kubeadm, without UDP, and from etcd's variables; restore snapshots
	@scripts/etcd/deployments.py "$(SERVER)"

etcd-go: server ## Run the storage tests of Kubernetes and the recipes of etcd's Go client on three nodes
	@scripts/etcd/go_tests.sh "$(TARGET_DIR)" "$(SERVER)"

etcd-robustness: server ## Run the traffic and the checks of etcd's robustness tests under kills, pauses and partitions; takes TESTS
	@PARTS=robustness scripts/etcd/go_tests.sh "$(TARGET_DIR)" "$(SERVER)"

etcd-suites: server ## Run etcd's own end-to-end tests with raft-server in etcd's place; takes TESTS and JOBS
	@scripts/etcd/suites.sh "$(TARGET_DIR)" "$(SERVER)"

kubernetes: server ## Run the control plane of Kubernetes on three nodes; kill the leader under load
	@scripts/etcd/kubernetes.py "$(SERVER)"

on-kubernetes: server ## Run the manifests of `init --kubernetes` on a real kubelet; delete pods and volumes under load; needs root
	@scripts/etcd/on_kubernetes.py "$(SERVER)"

self-repair: prerequisites ## Wipe or damage one disk after another under load for MINUTES, without a command; count what was lost
	SELF_REPAIR_MINUTES=$(MINUTES) $(CARGO) test -p raft-server -p same-features --test main -- \
		--nocapture process::self_repair::one_disk_after_another

patroni: server ## Run Patroni and PostgreSQL on three nodes; kill the leader, then the primary; lose each of two sites beside a witness
	@scripts/etcd/patroni.py "$(SERVER)"
	@scripts/etcd/patroni_sites.py "$(SERVER)"

alerts: server ## Provoke a fault for each alert rule, with Prometheus and six nodes; needs root
	@scripts/operations/alerts.py "$(SERVER)"

runbooks: server ## Carry out each runbook as it is written; needs root, and the last release's program in RELEASED_PROGRAM
	@scripts/operations/runbooks.py "$(SERVER)" "$(RELEASED_PROGRAM)"

incidents: server ## Provoke four incidents on real nodes; check that their recordings name the causes; needs root
	$(CARGO) build --workspace --bin raft-testkit
	@scripts/operations/incidents.py "$(SERVER)" "$(TARGET_DIR)/debug/raft-testkit" "$(TARGET_DIR)/incidents"

dashboard-pictures: server ## Take pictures of the dashboard of real nodes; needs Chromium and Python 3.11
	@scripts/dashboard_pictures.py "$(SERVER)" "$(TARGET_DIR)/dashboard"

swarm: prerequisites ## Run whole nodes at random in virtual time, with SEEDS seeds, as many with an operator who makes mistakes, and hosts of many groups and of shards with a quarter of them
	$(CARGO) build --release -p raft-testkit
	"$(TARGET_DIR)/release/raft-testkit" swarm --cores --seeds 0..$$((5 * $(SEEDS)))
	"$(TARGET_DIR)/release/raft-testkit" swarm --cores --seeds 1000000..$$((1000000 + $(SEEDS)))
	"$(TARGET_DIR)/release/raft-testkit" swarm --cores --seeds 2000000..$$((2000000 + $(SEEDS)))
	"$(TARGET_DIR)/release/raft-testkit" swarm --seeds 0..$(SEEDS)
	"$(TARGET_DIR)/release/raft-testkit" swarm --operator --seeds 0..$(SEEDS)
	"$(TARGET_DIR)/release/raft-testkit" swarm --operator --seeds 1000000..$$((1000000 + $(SEEDS) / 10))
	"$(TARGET_DIR)/release/raft-testkit" swarm --world --seeds 0..$(SEEDS) $$([ $(SEEDS) -lt 2000 ] || echo --pairs)
	"$(TARGET_DIR)/release/raft-testkit" swarm --groups --seeds 0..$$(($(SEEDS) / 4))
	"$(TARGET_DIR)/release/raft-testkit" swarm --shards --seeds 0..$$(($(SEEDS) / 4))
	"$(TARGET_DIR)/release/raft-testkit" swarm --in-world --seeds 0..$$(($(SEEDS) / 10))
	"$(TARGET_DIR)/release/raft-testkit" swarm --in-world --service --seeds 0..$$(($(SEEDS) / 4))
	"$(TARGET_DIR)/release/raft-testkit" swarm --in-world --operator --seeds 0..$$(($(SEEDS) / 8))
	"$(TARGET_DIR)/release/raft-testkit" swarm --in-world --groups --seeds 0..$$(($(SEEDS) / 40))

server-swarm: prerequisites ## Run the random tests of the key-value server and of its store with more seeds than `make test`
	CLIENT_SEEDS=100 KV_SEEDS=40 $(CARGO) test -p raft-server-daemon -p raft-server-store -p same-features -- simulated:: random

coverage: ## Show which lines of the core, the node and the groups the random runs reach; takes SEEDS
	@scripts/coverage.sh "$(TARGET_DIR)" "$(SEEDS)"

mutants: mutants-listed mutants-generated ## Show which mistakes in raft-core and in its host the tests find

mutants-listed: prerequisites ## Show how soon random runs find mistakes of real implementations
	cd raft-testkit/mutants && CARGO_TARGET_DIR="$(TARGET_DIR)/mutants" \
		$(CARGO) run --quiet -- --target "$(TARGET_DIR)" listed

mutants-generated: debug-build ## Run cargo-mutants on the files changed since the commit SINCE, or on MUTANT_GROUPS
	@command -v cargo-mutants >/dev/null || $(CARGO) install --locked cargo-mutants@27.1.0
	@scripts/mutants.sh "$(TARGET_DIR)" "$(SINCE)" $(MUTANT_GROUPS)

fuzz: debug-build ## Pass the inputs of a coverage-guided fuzzer to all that reads data from outside, for MINUTES
	@scripts/fuzz.sh "$(TARGET_DIR)" $(MINUTES)

scenario-docs: prerequisites ## Index, pages, diagrams and the matrix of features, made from all scenarios
	rm -rf "$(SCENARIO_DOCS)"
	RAFT_SAVE_TRACES=1 RAFT_TRACES="$(SCENARIO_DOCS)/traces" \
		$(CARGO) test -p raft-core -p raft-testkit -p same-features --test main -- \
		--skip seeds:: --skip swarm:: --skip trace:: --skip scenario_grammar::
	$(CARGO) build --workspace --bin raft-testkit
	"$(TARGET_DIR)/debug/raft-testkit" docs \
		--traces "$(SCENARIO_DOCS)/traces" --out "$(SCENARIO_DOCS)"

specification: python prerequisites ## Check our specifications in TLA+, and runs of the code against them; needs TLA_TOOLS, takes ONLY
	@scripts/specification/check.py "$(TARGET_DIR)" tools
	$(CARGO) build --workspace --bin raft-testkit
	@scripts/specification/check.py "$(TARGET_DIR)" $(ONLY)
	$(if $(RAFT_TLA),@$(MAKE) --no-print-directory etcd-specification)

etcd-specification: scenario-docs ## Check the beginnings of all scenarios with etcd's specification; needs TLA_TOOLS and RAFT_TLA
	@scripts/specification/etcd.sh "$(SCENARIO_DOCS)/traces"
