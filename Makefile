# `cargo test` needs only Rust. `make test` runs it and then all other checks. It installs their
# tools where it can (see .ci/install), and its last lines list the checks that it had to skip. If CI
# is set, a skip is a failure.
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
WORKLOADS ?= apps zones kubernetes discovery years full shapes storm
AREAS ?= $(basename $(notdir $(wildcard .ci/mutants/*.toml)))
# Tests run the code that ships. Only the simulator gets `planted-bugs`, which also shrinks tree
# nodes and snapshot pieces.
TEST = $(CARGO) test
CLIPPY = $(CARGO) clippy --workspace --features planted-bugs
# The simulator with all planted bugs. In a shared target directory, Cargo would take the patched
# crates for the real ones.
PATCHED = $(CARGO) test --profile quick --manifest-path target/planted/tree/Cargo.toml \
	--target-dir target/planted/build -p copycat-sim --features planted-bugs -- --nocapture
# Most of these threads wait for their share of the machine (tests/kit/src/cpu_share.rs). With
# fewer, the tests that wait for all of it would occupy every thread, and the others would run one
# by one.
CLUSTER = COPYCAT_TEST_PROGRAM=$(PROGRAM) $(TEST) --test cluster -- --nocapture --test-threads 32 $(ONLY)
DIST = "$(CURDIR)/target/tuned/copycat"
# A server takes one executor thread on two cores, and up to four on larger machines. Half of the
# Rust tests choose four by themselves (tests/kit/src/servers/threads.rs). So do these stages.
clients fuzz: export ASYNC_STD_THREAD_COUNT ?= 4
PROGRAM = "$$(realpath "$${CARGO_TARGET_DIR:-target}/quick/copycat")"

.PHONY: $(shell sed -nE 's/^([a-z-]+):.*/\1/p' Makefile)

help:
	@sed -nE 's/^([a-z-]+):.*## /  \1\t/p; s/^## (.*)/\n\1:/p' Makefile | expand -t 19

## Every day

run: ## a cluster of three in one process, at http://127.0.0.1:8700
	@$(CARGO) run -- dev

check: ## for the inner loop: format, lints and `cargo test`
	@.ci/stages check

fix: ## formats, and mends what the lints can mend
	@$(CARGO) fmt --all
	$(CARGO) fmt --all --manifest-path benches/compare/Cargo.toml -- --config-path rustfmt.toml
	$(CARGO) fmt --manifest-path examples/axum/Cargo.toml -- --config-path rustfmt.toml
	$(CLIPPY) --all-targets --fix --allow-dirty --allow-staged
	$(CLIPPY) --test cluster --fix --allow-dirty --allow-staged

# Tests of real servers mostly wait. The parts that only compute get the time that those leave.
test: ## everything: `cargo test`, then lints, compatibility, simulator, real clusters, a browser
	@.ci/stages test

## The stages of `make test`

prepare: ## installs the tools that the tests use, where it can
	@.ci/install age curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone nginx chromium-headless-shell terraform cargo-deny shellcheck ruff mypy biome tsc go

style: ## rustfmt and Clippy
	@$(CARGO) fmt --all -- --check
	$(CLIPPY) --all-targets -- -D warnings
	# That leaves out the tests which `cargo test` does not run.
	$(CLIPPY) --test cluster -- -D warnings

lint: ## ShellCheck, Ruff, Biome, mypy, tsc and go vet, on the files that .ci/lint-exempt does not list
	@.ci/lint

verify: style ## style, and docs, dependencies, imports in circles; writes nothing
	@if grep -rl 'feature = "planted-bugs"' --include='*.rs' tests */tests |
		grep -v '^tests/sim/'; then
		echo "error: these tests are never built with planted-bugs" >&2
		exit 1
	fi
	if $(CARGO) tree --package copycat --no-default-features --edges normal --prefix none | grep -E '^(axum|hyper|clap) '; then
		echo "error: a program that embeds a server without its HTTP API would compile these" >&2
		exit 1
	fi
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --quiet
	.ci/no-tokio
	features() { $(CARGO) tree --edges "$$1" --prefix none --format '{p} {f}' | sed 's/ (\*)//' | sort -u; }
	if comm -23 <(features normal,build) <(features normal,build,dev) | grep .; then
		echo "error: the tests give these crates more features, so \`cargo test\` compiles them again" >&2
		exit 1
	fi
	mkdir -p target && MAKEFLAGS= rustc --edition 2024 .ci/circles.rs -o target/circles && target/circles
	$(CARGO) fmt --all --manifest-path benches/compare/Cargo.toml -- --check --config-path rustfmt.toml
	$(CARGO) tree --locked --quiet --depth 0 --manifest-path benches/compare/Cargo.toml >/dev/null
	if LC_ALL=C.UTF-8 grep -rnE '.{101}' --include='*.'{rs,js,mjs} --exclude-dir={vendor,node_modules,target} .; then
		echo "error: these lines are longer than 100 columns" >&2
		exit 1
	fi
	$(CARGO) fmt --manifest-path examples/axum/Cargo.toml -- --check --config-path rustfmt.toml
	# This also builds the library without its default features.
	CARGO_BUILD_WARNINGS=deny $(CARGO) clippy --locked --manifest-path examples/axum/Cargo.toml --target-dir "$${CARGO_TARGET_DIR:-target}" -- -D warnings
	.ci/install cargo-deny
	if $(CARGO) deny --version >/dev/null 2>&1; then
		$(CARGO) deny --all-features check --hide-inclusion-graph bans licenses sources
	else
		.ci/skip "verify: cargo-deny is not installed (make tools)"
	fi

compat: build ## routes, fields, flags and client packages against those of the last release
	@tests/compat/check $(PROGRAM)

build: ## the program that the tests run, lightly optimised
	@features=$$($(CARGO) tree --prefix none --format '{p} {f}')
	if grep planted-bugs <<<"$$features"; then
		echo "error: these crates would be tested with planted bugs and shrunken sizes" >&2
		exit 1
	fi
	$(CARGO) build --profile quick --bin copycat

unit: ## `cargo test`: unit, storage, HTTP and library tests, and a smoke test of real processes
	@$(TEST)

simulate: ## the simulator, the request table, the explorer, golden scripts, the replay checker, and a few planted bugs
	@# With the features of the whole workspace, it shares its dependencies with `build`.
	$(TEST) --profile quick --workspace --features planted-bugs --test sim $(ONLY)

cluster-tests:
	@$(TEST) --test cluster --no-run

cluster: build ## real processes: kills, pauses, cut connections, members that come and go
	@.ci/install age curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone nginx
	$(CLUSTER)

browser: build ## the dashboard in Chromium, against real processes; needs Node, installs Chromium where it may
	@.ci/browser $(PROGRAM) test

fuzz: build ## all endpoints as /openapi.json has them, and as it has not, on a running cluster
	@.ci/fuzz $(PROGRAM)

clients: build ## the Python and TypeScript packages under faults, their recipes, generated clients, Terraform
	@.ci/clients $(PROGRAM)

short-workloads: build ## one minute of the `apps` workload
	@tests/workloads/run $(PROGRAM) apps 60

full-server: build ## a server with 256 MiB, filled to each of its limits
	@tests/workloads/run $(PROGRAM) full 256

memory: build ## the costliest requests of each operation, by many callers, at a full server with 256 MiB
	@PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=tests/kit/python python3 -u tests/memory/main.py $(PROGRAM) $(ONLY)

chart: build ## the Helm chart in a kube-apiserver, and its pods as local processes; needs root
	@tests/system/chart/run $(PROGRAM)

## Long runs

seeds: ## searches a seed for each planted bug, and writes them into tests/sim/simulation/planted.txt
	@tests/sim/planted/patch apply
	trap 'cp {target/planted/tree/,}tests/sim/simulation/planted.txt' EXIT
	COPYCAT_UPDATE=1 $(PATCHED) --ignored simulation::planted::search

mutants: ## one-line slips that the tests miss; hours, needs cargo-mutants (AREAS=jwts for one file of .ci/mutants)
	@mkdir -p target/mutants
	status=0
	for area in $(AREAS); do
		PROPTEST_CASES=8 $(CARGO) mutants --workspace --config .ci/mutants/$$area.toml \
			--output target/mutants/$$area $(MUTANTS) || status=1
	done
	exit $$status

campaign: ## the long versions, some six hours: the targets from here to `idle`
	@.ci/stages campaign

workloads: build ## applications (also across zones), Kubernetes and service discovery through faults, the last two also on etcd; six runs of 12 minutes, then years of overwrites, and full servers
	@status=0
	for workload in $(WORKLOADS); do
		[[ $$workload =~ years|full|shapes|storm ]] && seconds= || seconds=$(WORKLOAD_SECONDS)
		tests/workloads/run $(PROGRAM) $$workload $$seconds || status=1
	done
	exit $$status

upgrade: build ## rolling upgrades from the commit in tests/upgrade/previous, and back, under load
	@COPYCAT_PREVIOUS=$$(tests/upgrade/build "$$(<tests/upgrade/previous)")
	export COPYCAT_PREVIOUS
	$(CLUSTER) --ignored upgrade::

SIMULATE = $(CARGO) test --profile dist -p copycat-sim --features planted-bugs -- --nocapture

planted: ## the planted bugs must be found, in a copy of the tree with tests/sim/planted/bugs.patch
	@tests/sim/planted/patch apply
	$(PATCHED) --include-ignored planted scripts:: requests::returns \
		--skip explorer::planted::search --skip each_planted_bug_is_found_again

long-unit: ## the randomised tests of `cargo test`, with twenty times the seeds or more
	@COPYCAT_TEST_LONG=1 $(TEST) --profile quick --tests -- --skip fuzz

long-seeds: ## SEEDS=50000 simulated runs, SEEDS_OF_TWO=10000 with two voters, 10,000 of the request table
	@export COPYCAT_SIM_STEPS=$(STEPS)
	COPYCAT_SIM_ALL=1 COPYCAT_SIM_SEEDS=$(SEEDS) $(SIMULATE) simulation::random_faults
	COPYCAT_SIM_ALL=1 COPYCAT_SIM_SEEDS=$(SEEDS_OF_TWO) COPYCAT_SIM_VOTERS=2 COPYCAT_SIM_FIRST=1000000 \
		$(SIMULATE) simulation::random_faults
	COPYCAT_REQUEST_SEEDS=10000 $(SIMULATE) requests::every_request

long-explorer: ## an hour of the explorer
	@COPYCAT_TEST_LONG=1 $(SIMULATE) explorer::no_order

long-cluster: build ## real processes: more rounds, more clients, every damaged directory, and the tests that `cluster` ignores
	@.ci/install age curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone nginx
	COPYCAT_TEST_LONG=1 $(CLUSTER) --include-ignored --skip upgrade:: --skip fuzz::

dist-cluster: PROGRAM = $(DIST)
dist-cluster: packaged ## `cluster` with the program of the packages, and with more threads
	@.ci/install age curl jq openssl strace ip nft mkfs.ext4 etcd etcdctl rclone nginx
	COPYCAT_TEST_PROGRAM=$(PROGRAM) $(TEST) --test smoke
	ASYNC_STD_THREAD_COUNT=3 $(CLUSTER)

long-fuzz: TEST += --profile quick
long-fuzz: build ## an hour of changed frames for each protocol, the codec, and more calls over HTTP
	@COPYCAT_TEST_LONG=1 $(TEST) --lib --test cluster -- --nocapture --test-threads 2 fuzz
	.ci/fuzz $(PROGRAM) 500 examples,coverage,fuzzing

long-browser: build ## the dashboard with axe at all sizes, 200,000 keys, its memory over 30 minutes, and Firefox
	@COPYCAT_TEST_LONG=1 .ci/browser $(PROGRAM) test
	.ci/browser $(PROGRAM) firefox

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

minio: build ## the backups in a versioned bucket of MinIO, through an outage, an undo and a restore
	@.ci/install curl minio
	PYTHONDONTWRITEBYTECODE=1 tests/system/minio $(PROGRAM)

stranger: ## the .deb in a fresh Debian: the tour, systemd, Prometheus, an alert; needs root
proxies: ## the snippets of docs/proxies.md, with servers that are killed behind them; needs root
idle: ## idle servers flush nothing; needs root
stranger proxies idle: packaged
	@[ $@ != proxies ] || .ci/install etcd kube-apiserver kubectl traefik
	tests/system/$@ $(DIST)

## Benchmarks

# Where the parts of the comparison are built.
COMPARE_TARGET ?= $(CURDIR)/target/compare

compare: packaged ## the same load on this, etcd and ZooKeeper; writes docs/benchmarks.md (COMPARE="--rounds 1 --seconds 1" for a look)
	@benches/compare/peers/install.sh
	ulimit -n hard
	cd benches/compare
	$(CARGO) build --release --workspace --target-dir $(COMPARE_TARGET)
	$(COMPARE_TARGET)/release/compare peers --copycat $(DIST) --bare $(COMPARE_TARGET)/release/bare \
		--data $(COMPARE_TARGET)/data --write ../../docs/benchmarks.md $(COMPARE)

strain: packaged ## the tail of latencies and the memory of a key, into docs/ (STRAIN="--only memory" for a look)
	@benches/compare/peers/install.sh
	ulimit -n hard
	$(CARGO) run --release --manifest-path benches/compare/Cargo.toml --target-dir $(COMPARE_TARGET) -- \
		strain --copycat $(DIST) --data $(COMPARE_TARGET)/data \
		--picture docs/images/tail.svg --write docs/benchmarks.md $(STRAIN)

scale: packaged ## server CPU and memory of many watches, leases and keys, against etcd (SCALE="--only resume" for a look)
	@benches/scale/run $(DIST) $(SCALE)

everyday: ## everyday jobs through each interface, against Consul and etcd (EVERYDAY="--only get --tls off" for a look)
	@$(CARGO) build --release --example bench-native
	$(CARGO) build --release --bin copycat
	benches/scale/run target/release/copycat everyday $(EVERYDAY)

## Releases and the manual

macos: ## type-checks the library and the program for macOS; needs that Rust target, or micromamba
	@.ci/macos

audit: ## the dependencies against RustSec's advisories; needs cargo-deny and the internet
	@.ci/install cargo-deny
	$(CARGO) deny --all-features check advisories

screenshots: build ## every page of the dashboard, light and dark, in three sizes, into target/screenshots
	@.ci/browser $(PROGRAM) screenshots

packaged: ## the program of packages and benchmarks, into target/tuned; profile-guided if it can be (PGO=off halves the time)
	@.ci/tune target/tuned --or-plain

dist: packaged ## a tarball and a .deb with man pages, completions and a systemd unit, and the wheel and npm tarball, into target/packages
	@.ci/dist $(DIST) target/packages
	.ci/packages target/packages
	cat target/tuned/note

site: ## the documentation as a site with a search, into target/site; installs mdBook if needed
	@.ci/site

tools: ## builds cargo-deny, for a machine without micromamba
	@$(CARGO) install --locked cargo-deny@0.19.0
