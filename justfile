# Short names for the commands of developers and CI. `just` alone lists them.

_list:
    @just --list

# Serve streams on 127.0.0.1:4437, in memory
dev *flags:
    cargo run -- dev {{ flags }}

# Everything that a change must pass
verify:
    ./.ci/run

# The same with everything that takes hours: all deployments, all faults, 2,600 seeds, all mutants
nightly:
    ./.ci/run nightly

# Format and fix lints
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# The programs that tests start
build:
    cargo build --workspace --bins

# An optimised target/release/ursula for work on speed: after a change of a tier, only its changed parts are compiled again
optimised:
    cargo build --release --config .config/optimised.toml --bin ursula

# Rust tests, also the slow ones, of a crate or of all, and with a word in their names: `just test gateway cursor`
[positional-arguments]
test *arguments:
    #!/usr/bin/env bash
    set -euo pipefail
    scope=(--workspace)
    [ ! -f "${1:-none}/Cargo.toml" ] || { scope=(--manifest-path "$1/Cargo.toml") && shift; }
    cargo test "${scope[@]}" -- --include-ignored --skip nightly_ --skip manual_ "$@"

# The tests of `python`, `typescript`, `console`, `examples`, `workers` or `runtimes`; on three nodes `runs`, `outage` or `endurance`
test-suite name: build
    case {{ name }} in workers | endurance) cargo build --workspace --example scenario_worker ;; esac
    .ci/suite {{ name }} "${CARGO_TARGET_DIR:-target}/debug/ursula"

# The integrations for agent frameworks, with the real frameworks
test-frameworks: build
    .ci/frameworks "${CARGO_TARGET_DIR:-target}/debug/ursula"

# The tests of LangGraph and OpenAI Agents themselves, with our stores in place of theirs
test-upstream: build
    .ci/upstream "${CARGO_TARGET_DIR:-target}/debug/ursula"

# A rolling upgrade from the last release under load, the way back, and the rise of the feature level
test-upgrade:
    cargo test --workspace --test cluster --test it -- --ignored --nocapture nightly_upgrades nightly_the_steps_of_the_changelog

# The official suites against every deployment
conformance:
    cargo test --workspace --test official -- --ignored

# Programs for production in target/deploy, with profile-guided optimisation: takes two builds
deploy:
    deploy/build

# The manual as a site with search in target/site, with its links checked: `just site --source URL_OF_THE_REPOSITORY`
site *flags:
    deploy/site/build {{ flags }}

# The archive, the packages of the clients and the chart in target/dist: see docs/start/install.md
release *flags:
    deploy/release {{ flags }}

# Install a release of the debug programs as docs/start/install.md says: `just test-release`, or with `--build` or `--cargo-install`
test-release *flags: build
    tests/release/run {{ flags }}

# Measure a running server: `just bench append --url http://127.0.0.1:4437`
bench *flags:
    cargo run --release -p ursula-bench -- {{ flags }}

# All figures of docs/reference/benchmarks.md, with a release build: `just bench-release --parts freezes`
bench-release *flags:
    cargo build --release -p ursula
    .ci/python -B bench/release.py {{ flags }}

# Install other servers and compare them with ours: `just bench-peers --rows in-memory,synced`, see bench/README.md
bench-peers *flags:
    python3 bench/peers {{ flags }}

# Compare our server with that of another commit: `just bench-against HEAD~3 --rows synced`
bench-against revision *flags:
    python3 bench/peers --against {{ revision }} {{ flags }}

# Run a script in bench/ with a release build: `just measure freezes`, see bench/README.md
measure script *flags:
    cargo build --release -p ursula
    .ci/python -B bench/{{ script }}.py {{ flags }}

# Count the instructions for a token: `just instructions --top 20 --loads line`, or with `--cluster`; needs valgrind
instructions *flags: (measure "instructions" flags)

# Load on a cluster of processes that are killed, frozen and cut off; checks every response: `just soak --minutes 60`
soak *flags:
    cargo build --release --workspace --bins
    target/release/ursula-soak {{ flags }}

# A shorter soak
soak-ci *flags: (soak "--appends 1000000 --faults 88 --hang-max 5 --minutes 15" flags)

# How long writes stop when the leader is killed, 50 times. Goal: median at most 2 s, p99 at most 4 s
leader-kills *flags: (soak "--kinds kill-leader --faults 50 --minutes 10" flags)

# Append more than three nodes can keep, with an object store that fails, and read everything back; draws memory and disk usage
history *flags:
    cargo build --release -p ursula-history -p ursula-gateway -p ursula-storage-node -p ursula
    target/release/ursula-history --chart target/history.svg {{ flags }}

# Test compose.yaml in containers: `just compose`, or `PARTS="roll lost_nodes" just compose --long`, some minutes for each part
compose *flags: build
    tests/compose/run {{ flags }}

# Test the Helm chart against a real control plane, with pods as processes: `just helm`, or `just helm --quick`
helm *flags: build
    tests/helm/run {{ flags }}

# Apply the module for AWS to moto with OpenTofu, and follow docs/operate/aws.md
test-aws *tests:
    tests/terraform/run {{ tests }}

# Compile and lint the program for Apple silicon, on Linux
test-macos:
    tests/macos/compile

_install-garage:
    cargo install garage --version 2.5.0 --locked --no-default-features --features bundled-libs,sqlite \
        --root target/garage --target-dir target/garage-build

# Install Garage, an independent S3 server, and run the tests of offloading against it
garage: _install-garage
    cargo test -p ursula-cold -p ursula-tests -- --ignored garage

# Check licences, versions and origins of dependencies; needs cargo-deny
deny:
    cargo deny check

# Simulate clusters with faults, and check every response: `just simulate --seed 1000 --count 5000`, or `--seed 7 --verbose`
simulate *flags="--count 300":
    cargo run --config .config/simulate.toml --package ursula-simulation --bin ursula-simulate -- {{ flags }}

# Plant bugs in the program and check that the simulation finds each; or only those that are named
mutants *names:
    tests/simulation/mutants/run {{ names }}

# Fuzz the parsers that clients reach, guided by coverage: `just fuzz`, or `just fuzz 3600 yjs` for an hour of one target
fuzz *arguments:
    tests/fuzz/run {{ arguments }}
