# `make test` needs only the Rust toolchain. It installs other tools where it can (see .ci/install),
# and its last lines list the checks that it had to skip. If CI is set, a skip is a failure.
#
# Written outside of target/: the files that `fix`, `seeds` and the benchmarks are for;
# copycat-data/ by `run`; node_modules/ in three folders below tests/; Cargo's bin directory by
# `tools`; and Debian packages, if root runs the tests.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.ONESHELL:
.DEFAULT_GOAL := help

export PATH := $(CURDIR)/target/tools/bin:$(PATH)

CARGO ?= cargo
# How many simulated runs `campaign` makes, how many more begin with two voters, and how long each is.
# 4,200 steps in which a server gets input are some 15,000 events.
SEEDS ?= 50000
SEEDS_OF_TWO ?= 10000
STEPS ?= 4200
# The length of a run of `workloads`, which outlasts the idempotency window.
WORKLOAD_SECONDS ?= 720
WORKLOADS ?= apps kubernetes discovery years
# Tests run the code that ships. Only the simulator and one storage test get `planted-bugs`, which
# also shrinks tree nodes and snapshot pieces. Both select the whole workspace: another choice of
# packages chooses other features, and builds nearly everything anew.
SHIPPED = --workspace --exclude copycat-sim
TEST = $(CARGO) test --profile quick $(SHIPPED)
PLANTED = $(CARGO) test --profile quick --workspace --features planted-bugs
# The simulator with all planted bugs. In a shared target directory, Cargo would take the patched
# crates for the real ones.
PATCHED = $(CARGO) test --profile quick --manifest-path target/planted/tree/Cargo.toml \
	--target-dir target/planted/build -p copycat-sim --features planted-bugs -- --nocapture
# Most of these threads wait for their share of the machine (tests/kit/src/turn.rs). With fewer,
# the tests that wait for all of it would occupy every thread, and the others would run one by one.
CLUSTER = $(TEST) --test cluster -- --nocapture --test-threads 32
DIST = "$(CURDIR)/target/tuned/copycat"
PROGRAM = "$${CARGO_TARGET_DIR:-target}/quick/copycat"

.PHONY: help run test verify build unit simulate seeds cluster browser screenshots cost fuzz clients upgrade campaign long-seeds long-explorer long-cluster long-fuzz long-browser stranger proxies idle site compare curve restart coordinate strain bench tuned dist fix tools
.PHONY: check prepare style lint audit compat long-soak dist-cluster overheads history backup mutants etcd-programs client-rates macos chart packaged
.PHONY: workloads short-workloads planted scale etcd-recent switch

help: ## this list
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 15

run: ## a cluster of three in one process, at http://127.0.0.1:8700
	@$(CARGO) run --release -- dev

# Tests of real servers mostly wait. The parts that only compute get the time that those leave.
test: ## everything: lints, compatibility, unit tests, simulator, real processes, a browser
	@.ci/stages test

check: ## for the inner loop: format, lints, and the tests without processes or simulator
	@.ci/stages check

prepare: ## installs the tools that the tests use, where it can
	@.ci/install curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone chromium terraform cargo-deny shellcheck ruff mypy biome tsc go

style: ## rustfmt and Clippy
	@$(CARGO) fmt --all -- --check
	$(CARGO) clippy --workspace --all-targets --features planted-bugs -- -D warnings

lint: ## ShellCheck, Ruff, Biome, mypy, tsc and go vet, on the files that .ci/lint-exempt does not list
	@.ci/lint

verify: style ## style, and docs, dependencies, imports in circles, the patch of planted bugs; writes nothing
	@if grep -rl 'feature = "planted-bugs"' --include='*.rs' tests */tests |
		grep -vE '^(tests/sim/|storage/tests/missing.rs)'; then
		echo "error: these tests are never built with planted-bugs" >&2
		exit 1
	fi
	$(CARGO) clippy --lib --no-default-features -- -D warnings
	if $(CARGO) tree --no-default-features --edges normal --prefix none | grep -E '^(axum|hyper|clap) '; then
		echo "error: a program that embeds a server without its HTTP API would compile these" >&2
		exit 1
	fi
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --quiet
	.ci/no-tokio
	tests/sim/planted/patch check
	mkdir -p target && MAKEFLAGS= rustc --edition 2024 .ci/circles.rs -o target/circles && target/circles
	$(CARGO) fmt --all --manifest-path benches/compare/Cargo.toml -- --check --config-path rustfmt.toml
	$(CARGO) tree --locked --quiet --depth 0 --manifest-path benches/compare/Cargo.toml >/dev/null
	if LC_ALL=C.UTF-8 grep -rnE '.{101}' --include='*.'{rs,js,mjs} --exclude-dir={vendor,node_modules,target} .; then
		echo "error: these lines are longer than 100 columns" >&2
		exit 1
	fi
	$(CARGO) fmt --manifest-path examples/axum/Cargo.toml -- --check --config-path rustfmt.toml
	$(CARGO) clippy --locked --manifest-path examples/axum/Cargo.toml --target-dir "$${CARGO_TARGET_DIR:-target}" -- -D warnings
	.ci/install cargo-deny
	if $(CARGO) deny --version >/dev/null 2>&1; then
		$(CARGO) deny --all-features check --hide-inclusion-graph bans licenses sources
	else
		.ci/skip "verify: cargo-deny is not installed (make tools)"
	fi

macos: ## type-checks the library and the program for macOS; needs that Rust target, or micromamba
	@.ci/macos

audit: ## the dependencies against RustSec's advisories; needs cargo-deny and the internet
	@.ci/install cargo-deny
	$(CARGO) deny --all-features check advisories

compat: build ## the library, routes, fields, flags and client packages against those of the releases
	@tests/compat/check $(PROGRAM)

build: ## the program and all tests but the simulator's
	@features=$$($(CARGO) tree $(SHIPPED) --prefix none --format '{p} {f}')
	if grep planted-bugs <<<"$$features"; then
		echo "error: these crates would be tested with planted bugs and shrunken sizes" >&2
		exit 1
	fi
	$(TEST) --tests --no-run

unit: build ## unit, contract, golden and crash-image tests
	@$(TEST) --lib --bins
	$(TEST) --doc
	$(TEST) $$(find tests http/tests storage/tests tests/kit/tests -mindepth 1 -maxdepth 1 \( -name '*.rs' -o -exec test -f {}/main.rs \; \) -print |
		sed -E 's|.*/||; s|\.rs$$||' | grep -vxE 'sim|cluster' | sort -u | sed 's/^/--test /') -- --test-threads 6

simulate: ## the simulator, the request desk, the explorer, golden scripts, the replay checker, and a few planted bugs
	@$(PLANTED) --test sim --test missing

seeds: ## searches a seed for each planted bug, and writes them into tests/sim/simulation/planted.txt
	@tests/sim/planted/patch apply
	trap 'cp {target/planted/tree/,}tests/sim/simulation/planted.txt' EXIT
	COPYCAT_UPDATE=1 $(PATCHED) --ignored simulation::planted::search

mutants: ## one-line slips that unit tests and scripts miss; hours, needs cargo-mutants (MUTANTS="--shard 0/50" for a look)
	@mkdir -p target
	CARGO_PROFILE_TEST_DEBUG=0 PROPTEST_CASES=8 $(CARGO) mutants --workspace --config .ci/mutants.toml --output target $(MUTANTS)

cluster: build ## real processes: kills, pauses, cut connections, members that come and go
	@.ci/install curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone
	$(CLUSTER)

browser: build ## the dashboard in Chromium, against real processes; needs Node, installs Chromium where it may
	@.ci/browser $(PROGRAM) test

screenshots: build ## every page of the dashboard, light and dark, in three sizes, into target/screenshots
	@.ci/browser $(PROGRAM) screenshots

cost: packaged ## what an open dashboard costs its server, and what its first page weighs
	@.ci/browser $(DIST) cost

fuzz: build ## all endpoints as /openapi.json has them, and as it has not, on a running cluster
	@.ci/fuzz $(PROGRAM)

clients: build ## the Python and TypeScript packages under faults, their recipes, generated clients, Terraform
	@.ci/clients $(PROGRAM)

workloads: build ## applications, Kubernetes and service discovery through faults, the last two also on etcd; five runs of 12 minutes, then years of overwrites
	@status=0
	for workload in $(WORKLOADS); do
		[ $$workload = years ] && seconds= || seconds=$(WORKLOAD_SECONDS)
		tests/workloads/run $(PROGRAM) $$workload $$seconds || status=1
	done
	exit $$status

short-workloads: build ## one minute of the `apps` workload
	@tests/workloads/run $(PROGRAM) apps 60

chart: build ## the Helm chart in a kube-apiserver, and its pods as local processes; needs root
	@tests/system/chart/run $(PROGRAM)

upgrade: build ## rolling upgrades from the commits in tests/upgrade, and back, under load
	@COPYCAT_PREVIOUS=$$(tests/upgrade/build "$$(<tests/upgrade/previous)")
	COPYCAT_LATEST=$$(tests/upgrade/build "$$(<tests/upgrade/latest)")
	export COPYCAT_PREVIOUS COPYCAT_LATEST
	$(TEST) --test cluster -- --nocapture --ignored upgrade::

campaign: ## the long versions, some six hours: workloads, upgrade and the thirteen below
	@.ci/stages campaign

SIMULATE = $(CARGO) test --profile dist -p copycat-sim --features planted-bugs -- --nocapture

planted: ## the planted bugs must be found, in a copy of the tree with tests/sim/planted/bugs.patch
	@tests/sim/planted/patch apply
	$(PATCHED) --include-ignored planted scripts:: desk::returns \
		--skip explorer::planted::search --skip each_planted_bug_is_found_again

long-seeds: ## SEEDS=50000 simulated runs, SEEDS_OF_TWO=10000 with two voters, 10,000 of the request desk
	@export COPYCAT_SIM_STEPS=$(STEPS)
	COPYCAT_SIM_ALL=1 COPYCAT_SIM_SEEDS=$(SEEDS) $(SIMULATE) simulation::random_faults
	COPYCAT_SIM_ALL=1 COPYCAT_SIM_SEEDS=$(SEEDS_OF_TWO) COPYCAT_SIM_VOTERS=2 COPYCAT_SIM_FIRST=1000000 \
		$(SIMULATE) simulation::random_faults
	COPYCAT_DESK_SEEDS=10000 $(SIMULATE) desk::every_request

long-explorer: ## an hour of the explorer
	@COPYCAT_TEST_LONG=1 $(SIMULATE) explorer::no_order

long-cluster: build ## real processes: more rounds, more clients, every damaged directory
	@.ci/install curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone
	COPYCAT_TEST_LONG=1 $(CLUSTER) --skip upgrade:: --skip fuzz::

dist-cluster: packaged ## `cluster` with the program of the packages, and with more threads
	@.ci/install curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone
	COPYCAT_TEST_PROGRAM=$(DIST) ASYNC_STD_THREAD_COUNT=3 $(CLUSTER)

long-soak: build ## the memory of idle servers, and of 11 minutes of puts with idempotency keys
	@$(CLUSTER) --ignored --skip upgrade::

long-fuzz: build ## an hour of changed frames for each protocol, the codec, and more calls over HTTP
	@COPYCAT_TEST_LONG=1 $(TEST) --lib --test cluster -- --nocapture --test-threads 2 fuzz
	.ci/fuzz $(PROGRAM) 500

long-browser: build ## the dashboard with axe at all sizes, 200,000 keys, and its memory over 30 minutes
	@COPYCAT_TEST_LONG=1 .ci/browser $(PROGRAM) test

# COPYCAT_ETCD is also the variable of a server's --etcd, so no other test may see it.
etcd-recent: build ## the differential test and the tests of etcd's snapshots, with etcd 3.5.24 or later
	@.ci/install etcd etcdctl etcd-3.5
	etcd-3.5 --version | grep -E 'Version: 3\.5\.(2[4-9]|[3-9][0-9])' ||
		.ci/skip "etcd-recent: etcd 3.5.24 or later cannot be installed here"
	export COPYCAT_TEST_LONG=1
	COPYCAT_ETCD=etcd-3.5 $(CLUSTER) etcd::differential::
	$(CLUSTER) etcd::switch::

etcd-programs: build ## kube-apiserver, its move from etcd and back, Patroni, Traefik, CoreDNS and npm's etcd3; needs root
	@tests/system/etcd/run $(PROGRAM)

stranger: ## the .deb in a fresh Debian: the tour, systemd, Prometheus, an alert; needs root
proxies: ## the snippets of docs/proxies.md, with servers that are killed behind them; needs root
idle: ## the cost of idle servers and of scrapes; needs root and a quiet machine
stranger proxies idle: packaged
	@[ $@ != proxies ] || .ci/install etcd kube-apiserver kubectl traefik
	tests/system/$@ $(DIST)

# Where the parts of the comparison are built.
COMPARE_TARGET ?= $(CURDIR)/target/compare

compare: packaged ## the same load on this, etcd and ZooKeeper; writes docs/benchmarks.md (COMPARE="--rounds 1 --seconds 1" for a look)
	@benches/compare/peers/install.sh
	ulimit -n hard
	cd benches/compare
	$(CARGO) build --release --workspace --target-dir $(COMPARE_TARGET)
	$(COMPARE_TARGET)/release/compare peers --copycat $(DIST) --bare $(COMPARE_TARGET)/release/bare \
		--data $(COMPARE_TARGET)/data --write ../../docs/benchmarks.md $(COMPARE)

MEASURE = $(CARGO) build --release --manifest-path benches/compare/Cargo.toml --target-dir $(COMPARE_TARGET) && \
	$(COMPARE_TARGET)/release/compare

curve: packaged ## ten million overwrites while the log is compacted, as a picture, into docs/ (CURVE="--puts 200000 --rounds 2" for a look)
	@$(MEASURE) curve --copycat $(DIST) --data $(COMPARE_TARGET)/data \
		--picture docs/images/compaction.svg --write docs/benchmarks.md $(CURVE)

restart: packaged ## a start with a million keys, and out of all that was ever written, into docs/ (RESTART="--keys 20000" for a look)
	@$(MEASURE) restart --copycat $(DIST) --data $(COMPARE_TARGET)/data \
		--write docs/benchmarks.md $(RESTART)

coordinate: packaged ## a counter, a lock and many watchers on this, etcd and ZooKeeper, into docs/ (COORDINATE="--rounds 1" for a look)
	@benches/compare/peers/install.sh
	$(MEASURE) coordinate --copycat $(DIST) --data $(COMPARE_TARGET)/data \
		--write docs/benchmarks.md $(COORDINATE)

strain: packaged ## the tail, large values, many keys, memory, more members, bursts, into docs/ (STRAIN="--only large" for a look)
	@benches/compare/peers/install.sh
	ulimit -n hard
	$(MEASURE) strain --copycat $(DIST) --data $(COMPARE_TARGET)/data \
		--picture docs/images/tail.svg --write docs/benchmarks.md $(STRAIN)

overheads: packaged ## the cost of TLS, tokens, waiting and stalled clients, as ratios (OVERHEADS="--rounds 1" for a look)
	@benches/overheads.py $(DIST) $(OVERHEADS)

history: packaged ## memory and disk over ten million overwrites, past reads and long listings
	@PYTHONDONTWRITEBYTECODE=1 benches/history.py $(DIST)

backup: packaged ## puts and memory during automatic backups (BACKUP="--keys 20000 --every 4s" for a look)
	@PYTHONDONTWRITEBYTECODE=1 benches/backup.py $(DIST) $(BACKUP)

scale: packaged ## server CPU and memory of many watches, leases and keys, against etcd (SCALE="--only resume" for a look)
	@benches/scale/run $(DIST) $(SCALE)

switch: packaged ## time and memory of a move from etcd and back, up to 2 GB; needs 12 GB of memory (SWITCH="--megabytes 100" for a look)
	@.ci/install curl etcd-3.5
	benches/switch.py $(DIST) $(SWITCH)

client-rates: packaged ## the packages against their bare HTTP libraries, and with a frozen endpoint, as ratios
	@work=$$(mktemp -d)
	trap 'rm -rf "$$work"' EXIT
	.ci/packages "$$work"
	python3 -m venv "$$work/venv"
	"$$work/venv/bin/pip" install --quiet httpx==0.28.1 "$$work"/*.whl
	tests/clients/typescript/run $(DIST) "$$work"/*.tgz "$$work/node" install
	PYTHONPATH=tests/clients/scenarios "$$work/venv/bin/python" -B benches/clients.py $(DIST) \
		--also "node '$$work/node/clients.js'"

bench: ## benchmarks
	@$(CARGO) bench --profile dist --workspace
	$(SIMULATE) --ignored --test-threads 1 replay::measure

packaged: ## the program of packages and benchmarks, into target/tuned; profile-guided if it can be (PGO=off halves the time)
	@.ci/tune target/tuned --or-plain

tuned: ## the same, but it fails without the tools: curl, and rustup's llvm-tools or LLVM_PROFDATA
	@.ci/tune target/tuned

dist: packaged ## a tarball and a .deb with man pages, completions and a systemd unit, and the wheel and npm tarball, into target/packages
	@.ci/dist $(DIST) target/packages
	.ci/packages target/packages
	cat target/tuned/note

site: ## the documentation as a site with a search, into target/site; installs mdBook if needed
	@.ci/site

fix: ## formats, and mends what the lints can mend
	@$(CARGO) fmt --all
	$(CARGO) fmt --all --manifest-path benches/compare/Cargo.toml -- --config-path rustfmt.toml
	$(CARGO) fmt --manifest-path examples/axum/Cargo.toml -- --config-path rustfmt.toml
	$(CARGO) clippy --workspace --all-targets --features planted-bugs --fix --allow-dirty --allow-staged

tools: ## builds cargo-deny, for a machine without micromamba
	@$(CARGO) install --locked cargo-deny@0.19.0
