# Every way to build, try and test this repository. `make help` lists them.
#
# One profile (release) serves the demo, the tests, the lints and CI, so that RocksDB is compiled
# once, and one directory holds what was built: CARGO_TARGET_DIR, or target.

CARGO ?= cargo
ROUNDS ?= 1000
KILLS ?= 100
GIB ?= 8
MINUTES ?= 10
SINCE ?= HEAD~1
SEEDS ?= 2000
PREFIX ?= $(or $(CARGO_HOME),$(HOME)/.cargo)
PACKAGE_PREFIX ?= example
BENCH_ARGS ?=
TARGET_DIR := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
export CARGO_TARGET_DIR := $(TARGET_DIR)
# RocksDB is compiled in few large pieces, in half the time. Builds by cargo alone reuse the result.
export PATH := $(CURDIR)/scripts/unity:$(PATH)
SCENARIO_DOCS := $(TARGET_DIR)/scenario-docs
SERVER := $(TARGET_DIR)/release/raft-server

.DEFAULT_GOAL := help
.PHONY: help prerequisites build install demo test check fmt clippy docs no-std features tidy compatibility packages git-dependencies
.PHONY: bench bench-peers etcd-sizes bench-core-peers allocations endurance oversubscribed flame-graphs limits cores bounded-disk scale failover install-bench large crashloop swarm mutants mutants-listed mutants-generated fuzz chaos scenario-docs specification
.PHONY: etcd-compare etcd-clients etcd-migration kubernetes patroni alerts runbooks
.PHONY: package package-test ten-minutes dashboard-pictures

help: ## What can be made
	@echo "usage: make TARGET"
	@echo
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 20

prerequisites:
	@scripts/prerequisites.sh

build: prerequisites ## Build everything
	$(CARGO) build --release --workspace --bins --examples

install: prerequisites ## Build the program raft-server and copy it to PREFIX/bin
	$(CARGO) build --release --locked --workspace --bin raft-server
	mkdir -p "$(PREFIX)/bin"
	install "$(SERVER)" "$(PREFIX)/bin"

package: prerequisites ## Build a Debian package, a static tarball and the files of a container image, in package/ of the target directory
	@command -v cargo-deb >/dev/null || $(CARGO) install --locked cargo-deb@3.8.0
	@# The static program is a second result of the last link step, which therefore has to run.
	@[ "$(SERVER)-static" -nt "$(SERVER)" ] || touch raft-server/src/main.rs
	PATH="$(CURDIR)/scripts/package/static:$$PATH" STATIC_PROGRAM="$(SERVER)-static" \
		$(CARGO) build --release --locked --workspace --bin raft-server
	@scripts/package/build.sh "$(SERVER)" "$(TARGET_DIR)/package"

package-test: package ## Install, start, upgrade and remove the packages in a clean Debian with systemd; needs root
	@scripts/package/test.sh "$(TARGET_DIR)/package"

ten-minutes: package ## Set up a cluster on three clean machines as the manual says; KEEP=1 leaves them running; needs root
	@scripts/package/ten_minutes.sh "$(TARGET_DIR)/package"

demo: prerequisites ## Start three nodes, kill the leader, show that no write is lost
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/demo.sh "$(SERVER)"

test: prerequisites ## Run every test
	$(CARGO) test --release --workspace --doc
	cd raft-testkit/downstream-example && \
		CARGO_TARGET_DIR="$(TARGET_DIR)/downstream" $(CARGO) test --release
	$(CARGO) test --release --workspace --lib --bins --examples
	$(CARGO) test --release --workspace --test '*'

check: fmt tidy clippy docs no-std features ## Format, lints, documentation, builds with fewer features, rules of the repository

fmt:
	$(CARGO) fmt --all -- --check

clippy: prerequisites
	$(CARGO) clippy --release --workspace --all-targets -- -D warnings

docs: prerequisites
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --release --workspace --no-deps

tidy: ## Check the rules of the repository: links, layout, terms, manifests; takes seconds
	$(CARGO) test --quiet -p tidy

no-std:
	@scripts/no_std.sh

features:
	@scripts/features.sh

compatibility: prerequisites ## Compile the programs of release 0.1.0 with the crates as they are
	@scripts/compatibility.sh "$(TARGET_DIR)"

packages: git-dependencies ## Package the crates, also as PACKAGE_PREFIX-NAME, and build them from the packages
	@scripts/packages.sh "$(TARGET_DIR)" "$(PACKAGE_PREFIX)"

git-dependencies: build ## Build the examples of the documents outside of the checkout, with their dependency lines
	@scripts/git_dependencies.sh "$(TARGET_DIR)"

bench: build ## Run every benchmark; figures also as JSON in bench/ of the target directory
	@scripts/bench.sh

bench-peers: build ## Measure raft-server and etcd side by side, in alternating turns; takes BENCH_ARGS
	@scripts/bench_peers.sh "$(TARGET_DIR)" $(BENCH_ARGS)

etcd-sizes: prerequisites ## Serve 100,000 watchers, and end a lease with a million keys under load; takes BENCH_ARGS
	$(CARGO) build --release --workspace --bin raft-server
	cd bench/peers && CARGO_TARGET_DIR="$(TARGET_DIR)/peers" $(CARGO) run --release --bin etcd-sizes -- \
		--server "$(SERVER)" $(BENCH_ARGS)

bench-core-peers: build ## Measure raft-core and raft-rs side by side, in alternating turns
	cd bench/peers && CARGO_TARGET_DIR="$(TARGET_DIR)/peers" $(CARGO) run --release --features raft-rs \
		--bin raft-rs-bench -- --core-bench "$(TARGET_DIR)/release/core-bench" \
		--json "$(TARGET_DIR)/bench/core-peers.json"

allocations: build ## Count the heap allocations of each write
	"$(TARGET_DIR)/release/allocations-bench"

endurance: build ## Write for MINUTES; show throughput, memory and disk use of each minute
	"$(TARGET_DIR)/release/endurance" --minutes $(MINUTES)

oversubscribed: build ## Write for MINUTES while four times as many threads compute as there are cores
	"$(TARGET_DIR)/release/endurance" --minutes $(MINUTES) --oversubscribe 4

flame-graphs: build ## Draw where the nodes spend CPU time while clients write; needs Linux perf
	"$(TARGET_DIR)/release/flame-graph" --out docs

limits: build ## Show what a request needs at least on this machine, and what it takes
	"$(TARGET_DIR)/release/limits"

cores: build ## Show how the writes a second depend on the number of cores
	"$(TARGET_DIR)/release/cores"

bounded-disk: build ## Write 2,000,000 values; show that log and snapshots stay within their budget
	"$(TARGET_DIR)/release/bounded-disk"

scale: build ## Measure writes with more clients, nodes and keys, and larger values; draw a plot
	"$(TARGET_DIR)/release/scale"

failover: build ## Kill the leader KILLS times under load; measure each failover
	"$(TARGET_DIR)/release/load" --failovers-only --failovers $(KILLS) \
		--json "$(TARGET_DIR)/bench/failover.json"

install-bench: build ## Install a 1 GiB snapshot under load, over a connection that is cut three times
	"$(TARGET_DIR)/release/install-bench"

large: build ## Restart, kill, count, compact, back up, restore, replace and delete with GIB in each node, under load
	"$(TARGET_DIR)/release/large" --gib $(GIB)

crashloop: prerequisites ## Kill leaders, wipe and change members ROUNDS times under load; count what was lost
	CRASH_LOOP_ROUNDS=$(ROUNDS) $(CARGO) test --release --workspace --test main -- \
		--nocapture --exact process::crash_loop::no_acknowledged_write_is_lost

chaos: prerequisites ## Run processes under faults of all kinds for MINUTES; verify what the clients saw
	$(CARGO) build --release --workspace --bin raft-server --bin chaos
	"$(TARGET_DIR)/release/chaos" --minutes $(MINUTES)

etcd-compare: prerequisites ## Send the same requests to raft-server and to etcd; compare the responses
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/etcd/compare.sh "$(SERVER)"

etcd-clients: prerequisites ## Run client libraries of etcd against raft-server
	$(CARGO) build --release --workspace --bin raft-server
	@BUILD_DIR="$(TARGET_DIR)/etcd-client" scripts/etcd/clients.sh "$(SERVER)"

etcd-migration: prerequisites ## Move data from etcd to three nodes and back; compare it after each move
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/etcd/migration.py "$(SERVER)"

kubernetes: prerequisites ## Run the control plane of Kubernetes on three nodes; kill the leader under load
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/etcd/kubernetes.py "$(SERVER)"

patroni: prerequisites ## Run Patroni and PostgreSQL on three nodes; kill the leader, then the primary
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/etcd/patroni.py "$(SERVER)"

alerts: prerequisites ## Provoke a fault for each alert rule, with Prometheus and six nodes; needs root
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/operations/alerts.py "$(SERVER)"

runbooks: prerequisites ## Carry out each runbook as it is written; needs root, and the program RELEASE_0_1_0
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/operations/runbooks.py "$(SERVER)" "$(RELEASE_0_1_0)"

dashboard-pictures: prerequisites ## Take pictures of the dashboard of real nodes; needs Chromium and Python 3.11
	$(CARGO) build --release --workspace --bin raft-server
	@scripts/dashboard_pictures.py "$(SERVER)" "$(TARGET_DIR)/dashboard"

swarm: prerequisites ## Run whole nodes at random in virtual time, with SEEDS seeds
	$(CARGO) build --release --workspace --bin raft-testkit
	"$(TARGET_DIR)/release/raft-testkit" swarm --seeds 0..$(SEEDS)

mutants: mutants-listed mutants-generated ## Show which mistakes in raft-core and in its host the tests find

mutants-listed: ## Show how soon random runs find mistakes of real implementations
	cd raft-testkit/mutants && CARGO_TARGET_DIR="$(TARGET_DIR)/mutants" \
		$(CARGO) run --release --quiet -- --target "$(TARGET_DIR)" listed

mutants-generated: build ## Run cargo-mutants on the files changed since the commit SINCE, or on MUTANT_GROUPS
	@command -v cargo-mutants >/dev/null || $(CARGO) install --locked cargo-mutants@27.1.0
	@scripts/mutants.sh "$(TARGET_DIR)" "$(SINCE)" $(MUTANT_GROUPS)

fuzz: build ## Pass the inputs of a coverage-guided fuzzer to all that reads data from outside, for MINUTES
	@scripts/fuzz.sh "$(TARGET_DIR)" $(MINUTES)

scenario-docs: prerequisites ## Index, pages, diagrams and the matrix of features, made from all scenarios
	rm -rf "$(SCENARIO_DOCS)"
	RAFT_SAVE_TRACES=1 RAFT_TRACES="$(SCENARIO_DOCS)/traces" \
		$(CARGO) test --release -p raft-core -p raft-testkit --test main -- \
		--skip seeds:: --skip swarm:: --skip trace:: --skip scenario_grammar::
	$(CARGO) run --release -p raft-testkit -- docs \
		--traces "$(SCENARIO_DOCS)/traces" --out "$(SCENARIO_DOCS)"

specification: scenario-docs ## Check the traces of all scenarios with etcd's specification in TLA+; needs Java and TLC
	@scripts/specification.sh "$(SCENARIO_DOCS)/traces"
