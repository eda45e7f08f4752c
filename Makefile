.DEFAULT_GOAL := help
.PHONY: help build demo test test-all stress drill sim unit it test-full-size test-sqlserver test-eventhubs test-servicebus test-cosmos test-collector golden cutover vectors take-over chaos exactly-once-kills exactly-once-faults exactly-once-large rabbitmq-kills mysql-kills gaps fuzz coverage mutants docs lint deny bench bench-age micro image image-test install-test release

help: ## lists these targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 20

build: ## builds target/release/outboxd
	dev/install build
	cargo build --release

demo: ## demonstrates the outbox pattern on PostgreSQL and Kafka; other demos: DEMO=mysql, rabbitmq, polling or sqlserver-polling (to Azure Service Bus), sqlserver-cdc (to Kafka), cosmos (from Azure Cosmos DB)
	@dev/demo $(DEMO)

test: ## runs cargo test, and the main tests of every source and sink on its server or mock; PG=16, PG="14 18" or PG=all selects the PostgreSQL versions
	@dev/test $(PG)

test-all: ## runs make test, all other functional tests and the stress tests; takes PG like make test
	@dev/test --all $(PG)

stress: ## runs the chaos, kill, memory, cutover and bulk tests with fixed seeds; T=name selects some, SEED=n or random another seed, PG=16 the version
	@SEED="$(SEED)" PG="$(PG)" dev/stress $(T)

drill: ## takes two replicas, Patroni and two secured brokers through a month's incidents; STEPS="kill database" selects some, RELAY=debezium runs Debezium; not part of CI
	@STEPS="$(STEPS)" RELAY="$(RELAY)" SPEEDUP="$(SPEEDUP)" dev/drill

sim: ## runs the loops against simulated faulty peers on a virtual clock; SEED=n prints one run's history, SEED=a..b runs a range
	@dev/install build
	@OUTBOXD_TEST_SIMULATION_SEEDS="$(SEED)" dev/unit simulation::tests::seeded_faults --nocapture

unit: ## runs the unit tests whose names contain T=name; installs and starts nothing
	@dev/unit $(T)

it: ## runs the integration tests whose names contain T=name, such as T=commands::skip; PG=16 selects the PostgreSQL version; see dev/it --help
	@$(if $(PG),OUTBOXD_TEST_PG_VERSION=$(PG)) dev/it $(T)

test-full-size: ## runs the memory, reconnection and idle-outbox tests with the documented numbers of rows and rounds; not part of CI
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_FULL_SIZE=1 $(if $(PG),OUTBOXD_TEST_PG_VERSION=$(PG)) dev/it log::memory:: log::reconnecting:: log::idle_outbox:: --show-output

# As it is written: a password can have a $.
test-sqlserver: export OUTBOXD_TEST_SQLSERVER := $(value URL)
test-sqlserver: export OUTBOXD_TEST_SQLSERVER_DATABASE := $(value DATABASE)
test-sqlserver: ## runs the SQL Server tests against a real server: URL='Server=...;User ID=...;Password=...'; see dev/test-sqlserver --help
	@dev/test-sqlserver

test-eventhubs: export OUTBOXD_TEST_EVENTHUBS := $(value URL)
test-eventhubs: export OUTBOXD_TEST_EVENTHUBS_BROKER := $(value BROKER)
test-eventhubs: export OUTBOXD_TEST_EVENTHUBS_CERTIFICATE := $(value CERTIFICATE)
test-eventhubs: ## tests delivery, audit and worker mode against a real Event Hubs namespace: URL='Endpoint=sb://...'; see dev/test-eventhubs --help
	@dev/test-eventhubs

test-servicebus: export OUTBOXD_TEST_SERVICEBUS := $(value URL)
test-servicebus: export OUTBOXD_TEST_SERVICEBUS_MANAGEMENT_PORT := $(value MANAGEMENT_PORT)
test-servicebus: ## tests against a real Service Bus namespace or its emulator: URL='Endpoint=sb://...'; see dev/test-servicebus --help
	@dev/test-servicebus

test-cosmos: export OUTBOXD_TEST_COSMOS := $(value URL)
test-cosmos: export OUTBOXD_TEST_COSMOS_CERTIFICATE := $(value CERTIFICATE)
test-cosmos: export OUTBOXD_TEST_COSMOS_READ_ONLY_KEY := $(value READ_ONLY_KEY)
test-cosmos: ## tests against a real Cosmos DB account or its emulator: URL='AccountEndpoint=...;AccountKey=...'; see dev/test-cosmos --help
	@dev/test-cosmos

test-collector: ## follows a trace from a row to a consumer through the real OpenTelemetry Collector, which it builds first; not part of CI
	dev/install
	@collector="$$(dev/collector)" && OUTBOXD_TEST_COLLECTOR="$$collector" \
	  dev/with-services cargo test --features failpoints --test it -- --nocapture --test-threads 1 traces::export::

golden: ## compares output byte for byte with recordings of Debezium; CASE=name selects cases by prefix
	dev/install kafka registry mysql mariadb 17
	OUTBOXD_GOLDEN_CASE="$(CASE)" dev/with-services cargo test --features failpoints --test it -- log::golden:: mysql::golden:: --nocapture

cutover: ## tests switching from Debezium to outboxd and back under load, also with Avro, exactly once, and updates and deletes, and prints the results
	dev/install converter registry 17
	dev/with-services cargo test --features failpoints --test it -- log::cutover:: exactly_once::adopt:: --nocapture

take-over: ## measures the delivery gap when a standby takes over from a stopped, killed or disconnected instance, ROUNDS=20 times each
	dev/install
	@OUTBOXD_TEST_ROUNDS=$(or $(ROUNDS),20) dev/with-services cargo test --release --features failpoints --test it -- \
	  --exact log::takeover::standby_takes_over_after_stop_kill_or_network_partition --nocapture

vectors: ## compares with java.util.regex and the Java Kafka client on random inputs; requires a JDK; SEED=n repeats a run
	dev/install
	dev/vectors $(SEED)

chaos: ## injects faults under load and checks that no event is lost: SEED=n (or 1..20) MINUTES=m BROKERS=1|3 GAPS=1 EXACTLY_ONCE=1 SOURCE=poll|cosmos
	dev/install
	@SEED="$(SEED)" MINUTES="$(MINUTES)" BROKERS="$(BROKERS)" GAPS="$(GAPS)" BREAK="$(BREAK)" SOURCE="$(SOURCE)" \
		EVENTS="$(EVENTS)" KILLS="$(KILLS)" TABLE="$(TABLE)" INSTANCES="$(INSTANCES)" POOLER="$(POOLER)" \
		EXACTLY_ONCE="$(EXACTLY_ONCE)" dev/chaos

exactly-once-kills: ## kills two replicas KILLS=200 times for each source, with and without exactly-once delivery, and counts duplicates; SEED=n repeats a run
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_KILLS=$(or $(KILLS),200) $(if $(SEED),OUTBOXD_TEST_SEED=$(SEED)) dev/it exactly_once::kills:: --show-output

exactly-once-faults: ## drops, delays or repeats FAULTS=200 transactional requests for each source, and counts missing and duplicated events; SEED=n changes their timing
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_FAULTS=$(or $(FAULTS),200) $(if $(SEED),OUTBOXD_TEST_SEED=$(SEED)) dev/it exactly_once::late_requests::seeded --show-output

exactly-once-large: ## kills a dist build halfway through an INSERT and a COPY of ROWS=1000000 rows, and checks for duplicates and the limit of 64 MiB
	dev/install build
	cargo build --profile dist
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_ROWS=$(or $(ROWS),1000000) OUTBOXD_TEST_RELEASE_BINARY="$(CURDIR)/target/dist/outboxd" \
	  dev/it exactly_once::large:: --show-output --jobs 1

rabbitmq-kills: ## kills a quorum queue's leader LEADER_KILLS=15 times and the relay RELAY_KILLS=35 times on three RabbitMQ nodes, and checks delivery; SEED=n changes their order
	@LEADER_KILLS="$(LEADER_KILLS)" RELAY_KILLS="$(RELAY_KILLS)" SEED="$(SEED)" dev/rabbitmq-kills

mysql-kills: ## kills the relay KILLS=100 times on MySQL, with rotations, migrations and a failover, and checks delivery; SEED=n changes the times
	@OUTBOXD_TEST_STALLS=0 OUTBOXD_TEST_KILLS=$(or $(KILLS),100) $(if $(SEED),OUTBOXD_TEST_SEED=$(SEED)) dev/it mysql::kills:: --show-output

gaps: ## checks gap detection in CASES=300 combinations of tables, topics and incidents, starting at SEED=0, and in EVENTS=50 ordinary events; 0 skips either; ROLE=owner, topic or publication gives all the same role
	dev/install
	@OUTBOXD_TEST_SEED=$(or $(SEED),0) OUTBOXD_TEST_CASES=$(or $(CASES),300) OUTBOXD_TEST_EVENTS=$(or $(EVENTS),50) $(if $(ROLE),OUTBOXD_TEST_ROLE=$(ROLE)) \
	  dev/with-services cargo test --features failpoints --test it -- log::gap_matrix:: log::routine_events:: --nocapture

coverage: ## prints the share of lines that the unit and functional tests reach; not part of CI
	@dev/coverage

mutants: ## lists small changes to the code that no unit test notices: SAMPLE=20 (or all) in the files of the rules, or in the lines that differ from DIFF=commit; not part of CI
	@dev/mutants $(if $(DIFF),--diff $(DIFF)) $(if $(SAMPLE),--sample $(SAMPLE))

docs: ## regenerates the pages of options, commands, metrics, causes and alerts in docs/reference
	@OUTBOXD_TEST_UPDATE_SNAPSHOTS=1 dev/unit cli::reference

lint: ## checks formatting, clippy, Python, shell scripts, deployments, workflows and dependencies; fails on any warning; QUICK=1 analyses the library only once, as .ci/run does
	@dev/lint $(if $(QUICK),--quick)

deny: ## checks the dependencies for security advisories, and their licences and origins
	@dev/deny

fuzz: ## fuzzes the parsers for MINUTES=10 each; TARGET=name selects one
	dev/install build
	@dev/fuzz --minutes $(or $(MINUTES),10) $(TARGET)

bench: export DEBEZIUM_POSTGRES_VERSION ?= 3.7.1.Final
bench: ## benchmarks throughput, CPU, memory, latency and crash recovery against Debezium (hours); BENCH="--runs 1 --only drain" runs a subset, BENCH=--help lists the options
	dev/install converter registry network mysql connect-mysql rabbitmq debezium-server $(or $(OUTBOXD_TEST_PG_VERSION),17)
	cargo bench --bench compare --no-run
	dev/with-network dev/with-services cargo bench --bench compare -- $(BENCH)

bench-age: ## measures the start, rollout and reconnection of a worker whose system is DAYS="0 1 10" old; MINUTES=120 prints a long run's trends instead; see dev/bench-age --help
	@DAYS="$(DAYS)" EVENTS="$(EVENTS)" MINUTES="$(MINUTES)" BINARY="$(BINARY)" dev/bench-age

micro: ## measures the time and allocations per event in each processing step
	dev/install build
	cargo bench --features micro --bench micro

image: ## builds the outboxd container image with docker, podman or buildah
	@dev/image build

image-test: ## builds the image and tests delivery with it; prints its size and startup time
	@dev/image-test

install-test: ## installs outboxd from a git URL, the crate archive and a Debian package, and tests delivery with each; FROM=git, crate or deb selects one
	@dev/install-test $(FROM)

release: ## builds x86-64 and arm64 packages with an SBOM, and the Helm chart, in target/release-files; CPUS=x86_64 or aarch64 builds one
	@dev/release $(CPUS)
