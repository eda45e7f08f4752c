.DEFAULT_GOAL := help
.PHONY: help build demo test test-all stress drill sim unit it test-collector test-eventhubs golden vectors chaos exactly-once-large rabbitmq-kills fuzz coverage docs lint deny bench bench-age micro image image-test install-test release

# `make help` prints the groups (##@), and the ## lines above each target. Keep those within 57 columns.

##@ Everyday work

## delivers events from PostgreSQL to Kafka; other demos:
## DEMO=mysql, rabbitmq, polling, sqlserver-polling,
## sqlserver-cdc or cosmos
demo:
	@dev/demo $(DEMO)

## runs the unit tests whose names contain T=name
unit:
	@dev/unit $(T)

## runs the integration tests whose names contain T=name
## PG=16 selects PostgreSQL; see dev/it --help, which also
## has the variables for longer runs
it:
	@$(if $(PG),OUTBOXD_TEST_PG_VERSION=$(PG)) dev/it $(T)

## runs cargo test, and each source's and sink's main tests
## PG=16, PG="14 18" or PG=all selects PostgreSQL
test:
	@dev/test $(PG)

## checks formatting, code, scripts and manifests
## QUICK=1 analyses the library only once, as .ci/run does
lint:
	@dev/lint $(if $(QUICK),--quick)

## regenerates the generated pages in docs/reference
docs:
	@OUTBOXD_TEST_UPDATE_SNAPSHOTS=1 dev/unit cli::reference

## lists these targets
help:
	@awk '/^##@ / { printf "%s%s\n", (groups++ ? "\n" : ""), substr($$0, 5) } \
	  /^## / { lines[count++] = substr($$0, 4) } \
	  /^[a-z-]+:/ { for (i = 0; i < count; i++) printf "  %-21s%s\n", (i ? "" : substr($$1, 1, length($$1) - 1)), lines[i]; count = 0 }' \
	  count=0 $(MAKEFILE_LIST)

##@ Build and release

## builds target/release/outboxd
build:
	dev/install build
	cargo build --release

## builds the container image with docker, podman or buildah
image:
	@dev/release/image build

## tests the image, and prints its size and startup time
image-test:
	@dev/release/image-test

## tests delivery after each kind of installation
## FROM=git, crate or deb selects one
install-test:
	@dev/release/install-test $(FROM)

## builds packages, SBOM and chart in target/release-files
## CPUS=x86_64 or aarch64 builds for one architecture
release:
	@dev/release/build $(CPUS)

## checks the dependencies' advisories, licences and origins
deny:
	@dev/checks/deny

##@ More tests

## runs all functional and stress tests; takes PG like test
test-all:
	@dev/test --all $(PG)

## follows a trace through the real OpenTelemetry Collector
test-collector:
	dev/install
	@collector="$$(dev/servers/collector)" && OUTBOXD_TEST_COLLECTOR="$$collector" \
	  dev/with-services cargo test --features failpoints --test it -- --nocapture --test-threads 1 traces::export::

## tests your Event Hubs namespace, URL='Endpoint=sb://...'
# As it is written: a key can have a $.
test-eventhubs: override export URL := $(value URL)
test-eventhubs:
	@dev/checks/test-eventhubs

## fuzzes each parser for MINUTES=10, or only TARGET=name
fuzz:
	dev/install build
	@dev/checks/fuzz --minutes $(or $(MINUTES),10) $(TARGET)

## prints the share of lines that the tests reach
coverage:
	@dev/checks/coverage

##@ Faults (all but drill and exactly-once-large take SEED=n)

## simulates faults on a virtual clock; SEED=n prints one
## run's history, and SEED=a..b runs a range
sim:
	@dev/install build
	@OUTBOXD_TEST_SIMULATION_SEEDS="$(SEED)" dev/unit simulation::tests::seeded_faults --nocapture

## runs the chaos, kill, memory, cutover and bulk tests
## T=name PG=16 SEED=random
stress:
	@SEED="$(SEED)" PG="$(PG)" dev/checks/stress $(T)

## injects faults under load, and checks delivery
## SEED=1..20 MINUTES=m SOURCE=poll; see dev/checks/chaos --help
chaos:
	dev/install
	@SEED="$(SEED)" MINUTES="$(MINUTES)" BROKERS="$(BROKERS)" GAPS="$(GAPS)" BREAK="$(BREAK)" SOURCE="$(SOURCE)" \
		EVENTS="$(EVENTS)" KILLS="$(KILLS)" TABLE="$(TABLE)" INSTANCES="$(INSTANCES)" POOLER="$(POOLER)" \
		EXACTLY_ONCE="$(EXACTLY_ONCE)" BATCHES="$(BATCHES)" dev/checks/chaos

## takes Patroni and two brokers through a month's incidents
## STEPS=kill RELAY=debezium; see dev/checks/drill --help
drill:
	@STEPS="$(STEPS)" RELAY="$(RELAY)" SPEEDUP="$(SPEEDUP)" dev/checks/drill

## kills a dist build halfway through ROWS=1000000 rows,
## and checks for duplicates and the limit of 64 MiB
exactly-once-large:
	dev/install build
	cargo build --profile dist
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_ROWS=$(or $(ROWS),1000000) OUTBOXD_TEST_RELEASE_BINARY="$(CURDIR)/target/dist/outboxd" \
	  dev/it exactly_once::large:: --show-output --jobs 1

## kills a quorum queue's leader LEADER_KILLS=15 times, and
## the relay RELAY_KILLS=35 times
rabbitmq-kills:
	@LEADER_KILLS="$(LEADER_KILLS)" RELAY_KILLS="$(RELAY_KILLS)" SEED="$(SEED)" dev/checks/rabbitmq-kills

##@ Comparisons with Debezium and Java

## compares records byte for byte with Debezium's recordings
## CASE=name selects cases by prefix
golden:
	dev/install kafka registry mysql mariadb 17
	OUTBOXD_GOLDEN_CASE="$(CASE)" dev/with-services cargo test --features failpoints --test it -- log::golden:: mysql::golden:: --nocapture

## compares with Java's regex and Kafka client on random
## inputs; SEED=n repeats a run
vectors:
	dev/install
	dev/checks/vectors $(SEED)

##@ Benchmarks (see benches/README.md)

## compares outboxd with Debezium, which takes hours
## BENCH="--runs 1 --only drain" runs a part; BENCH=--help
bench: export DEBEZIUM_VERSION = $(shell sed -n 's/^DEBEZIUM_VERSION=//p' dev/lib.sh)
bench:
	dev/install converter registry network mysql connect-mysql rabbitmq debezium-server $(or $(OUTBOXD_TEST_PG_VERSION),17)
	cargo bench --bench compare --no-run
	dev/servers/with-network dev/with-services cargo bench --bench compare -- $(BENCH)

## measures a worker on a system that is DAYS="0 1 10" old
## MINUTES=120 prints trends; see dev/checks/bench-age --help
bench-age:
	@DAYS="$(DAYS)" EVENTS="$(EVENTS)" MINUTES="$(MINUTES)" BINARY="$(BINARY)" dev/checks/bench-age

## measures each step's time and allocations per event
micro:
	dev/install build
	cargo bench --features micro --bench micro

