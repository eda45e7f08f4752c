.DEFAULT_GOAL := help
.PHONY: help build demo test unit it test-sqlserver golden cutover vectors take-over chaos fuzz lint bench micro image image-test release

help: ## lists these targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

build: ## the program, as target/release/outboxd
	dev/install build
	cargo build --release

demo: ## the outbox pattern step by step, on a real PostgreSQL and Kafka; DEMO=polling or sqlserver-polling with Azure Service Bus, sqlserver-cdc with Kafka, cosmos from Azure Cosmos DB
	@dev/demo $(DEMO)

test: ## all tests, on a real PostgreSQL and Kafka; PG=all, PG=16 or PG="14 18" chooses the PostgreSQL
	@dev/test $(PG)

unit: ## unit tests whose names contain T=name; installs and starts nothing
	@dev/unit $(T)

it: ## integration tests whose names contain T=name, such as T=commands::skip; PG=16 chooses the PostgreSQL; dev/it --help
	@$(if $(PG),OUTBOXD_TEST_PG_VERSION=$(PG)) dev/it $(T)

# As it is written: a password can have a $.
test-sqlserver: export OUTBOXD_TEST_SQLSERVER := $(value URL)
test-sqlserver: export OUTBOXD_TEST_SQLSERVER_DATABASE := $(value DATABASE)
test-sqlserver: ## the tests for SQL Server on a real one: URL='Server=...;User ID=...;Password=...'; dev/test-sqlserver --help
	@dev/test-sqlserver

golden: ## the same bytes as Debezium's: compares with recordings of it; CASE=name for those that begin so
	dev/install
	OUTBOXD_GOLDEN_CASE="$(CASE)" dev/with-services cargo test --features failpoints --test it -- log::golden:: --nocapture

cutover: ## from the real Debezium to outboxd and back, under load; one of the tests, with what it saw
	dev/install connect 17
	dev/with-services cargo test --features failpoints --test it -- log::cutover:: --nocapture

take-over: ## two instances take turns, and the time without delivery: stopped, killed and cut off, ROUNDS=20 times each
	dev/install
	@OUTBOXD_TEST_ROUNDS=$(or $(ROUNDS),20) dev/with-services cargo test --release --features failpoints --test it -- \
	  --exact log::taking_over::the_one_that_stands_by_goes_on_however_the_other_ends --nocapture

vectors: ## compares with java.util.regex and the Kafka client themselves, on fresh inputs; needs a JDK; SEED=n again
	dev/install
	dev/vectors $(SEED)

chaos: ## everything breaks under load, and nothing may be lost: SEED=n (or 1..20) MINUTES=m BROKERS=1|3 GAPS=1 SOURCE=poll|cosmos
	dev/install
	@SEED="$(SEED)" MINUTES="$(MINUTES)" BROKERS="$(BROKERS)" GAPS="$(GAPS)" BREAK="$(BREAK)" SOURCE="$(SOURCE)" \
		EVENTS="$(EVENTS)" KILLS="$(KILLS)" dev/chaos

lint: ## format, clippy, Python, shell scripts, deployments and dependencies, without a warning
	@dev/lint

fuzz: ## looks for inputs that break a parser; TARGET=name for one of them, MINUTES=10 for each
	dev/install build
	@dev/fuzz --minutes $(or $(MINUTES),10) $(TARGET)

bench: ## beside Debezium: throughput, CPU, memory, latency, crash (an hour); BENCH="--turns 1 --only drain" for a part, --help
	dev/install connect 17
	dev/with-services cargo bench --bench compare -- $(BENCH)

micro: ## what an event costs in each step, and how often memory is allocated for it
	dev/install build
	cargo bench --features micro --bench micro

image: ## the container image outboxd, with docker, podman or buildah
	@dev/image build

image-test: ## builds the image and delivers with it; prints its size and start-up time
	@dev/image-test

release: ## programs for x86-64 and arm64 with an SBOM, packed into target/release-files
	@dev/release
