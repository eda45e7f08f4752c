# Sourced by the scripts in and below this folder: versions, folders and the few functions they share.
# shellcheck shell=bash disable=SC2034 # what is set here is used elsewhere

# The oldest versions that the scripts accept. If the PATH has no such version, dev/install fetches the one in
# dev/runtime-packages.
declare -A RUNTIMES=([java]=25 [maven]=3.10 [node]=26 [python]=3.15)
KAFKA_VERSION=4.4.0
DEBEZIUM_VERSION=3.8.0.Final
# Debezium Server and the connector for SQL Server have not been compared in a later release.
DEBEZIUM_SERVER_VERSION=3.6.1.Final
DEBEZIUM_SQLSERVER_VERSION=3.6.1.Final
LOG4J_VERSION=2.26.1
CYCLONEDX_VERSION=0.5.10
PROMETHEUS_OPERATOR_VERSION=0.85.0
# Python packages that have the schemas of Kubernetes and of Azure.
KUBERNETES_VALIDATE_VERSION=1.37.0
AZURE_APPCONTAINERS_VERSION=5.1.0
# What checks the Python of dev/ and tests/.
RUFF_VERSION=0.17.9
MYPY_VERSION=2.5.0
# What checks the scripts of the status page.
TYPESCRIPT_VERSION=7.1.2
# Microsoft's client for Service Bus in Python.
AZURE_SERVICEBUS_VERSION=7.15.0
# Microsoft's client for Cosmos DB in Python, and the server of its imitation.
AZURE_COSMOS_VERSION=4.17.2
AIOHTTP_VERSION=3.14.5
# Microsoft's T-SQL parsers are part of mssql-cli. The other packages run .NET code from Python.
TSQL_PACKAGES=(mssql-cli==1.0.0 dotnetcore2==3.1.23 pythonnet==3.2.1 clr-loader==0.3.1 cffi==2.1.1 pycparser==3.13)
# Later releases have moved to the group org.apache.artemis, where dev/install finds no binary archive.
ARTEMIS_VERSION=2.44.0
# Apicurio Registry and its Avro converter. Maven Central has no executable build of version 3.
APICURIO_VERSION=2.6.13.Final
# Confluent's Python client, whose deserializer reads outboxd's Avro records.
CONFLUENT_KAFKA_VERSION=2.16.2
# A client for Kafka Connect's REST API.
KAFKA_CONNECT_PY_VERSION=1.0.0
# The Python client that reads what outboxd has sent to RabbitMQ.
PIKA_VERSION=1.5.2
# Patroni and its PostgreSQL driver.
PATRONI_VERSION=4.1.6
PSYCOPG_VERSION=2.9.13
# The libraries that the code in docs/develop uses. Those of Go and .NET are listed in tests/checks/snippets.
SPRING_PACKAGES=(org.springframework.boot:spring-boot-starter-{jdbc,jackson}:4.2.1 org.postgresql:postgresql:42.7.15)
NODE_PG_VERSION=8.23.1
# A Python that dev/install has fetched needs tzdata.
DJANGO_PACKAGES=(django==6.1.4 tzdata==2026.6 'psycopg[binary]==3.3.11' pytest==9.2.0 pytest-django==4.14.0 "confluent-kafka==$CONFLUENT_KAFKA_VERSION")
# The outbox libraries of dev/check-libraries. Watermill's modules are listed in tests/checks/libraries.
EVENTUATE_PACKAGES=(org.springframework.boot:spring-boot-starter-jdbc:4.2.1 org.slf4j:slf4j-api:2.0.20 org.postgresql:postgresql:42.7.15
  io.eventuate.tram.core:eventuate-tram-spring-{jdbc-kafka,flyway}:0.36.0.RELEASE)
DJANGO_OUTBOX_PACKAGES=("${DJANGO_PACKAGES[@]}" django-outbox-pattern==3.2.1 stomp.py==8.2.0)
# dev/install has the checksums of these six.
NEXTEST_VERSION=0.9.132
RABBITMQ_VERSION=4.2.5
HELM_VERSION=4.2.0
KUSTOMIZE_VERSION=5.8.1
ACTIONLINT_VERSION=1.7.12
DENY_VERSION=0.19.0
DEFAULT_POSTGRES=17
DEFAULT_MYSQL=8.4
OLDER_KAFKA=(2.8 3.9)

DEV="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"

# What is fetched once and used by every run. PostgreSQL does not run as root, and the user it runs
# as instead cannot look into root's home: then its programs lie where everybody can read them.
CACHE="${OUTBOXD_CACHE:-$HOME/.cache/outboxd}"
KAFKA_JARS="$CACHE/kafka-$KAFKA_VERSION"
# What a broker's quick start takes from an earlier one, see dev/install.
KAFKA_HEAD_START="$KAFKA_JARS-head-start"
KAFKA_BOOTSTRAP=00000000000000000000-0000000000.checkpoint
CONNECT_JARS="$CACHE/connect-$KAFKA_VERSION"
DEBEZIUM_PLUGINS="$CACHE/debezium-$DEBEZIUM_VERSION"
DEBEZIUM_MYSQL="$CACHE/debezium-mysql-$DEBEZIUM_VERSION"
DEBEZIUM_SQLSERVER="$CACHE/debezium-sqlserver-$DEBEZIUM_SQLSERVER_VERSION"
DEBEZIUM_SERVER="$CACHE/debezium-server-$DEBEZIUM_SERVER_VERSION"
CYCLONEDX="$CACHE/cyclonedx-$CYCLONEDX_VERSION"
SCHEMAS="$CACHE/schemas-$PROMETHEUS_OPERATOR_VERSION-$KUBERNETES_VALIDATE_VERSION-$AZURE_APPCONTAINERS_VERSION"
PYTHON_LINT="$CACHE/python-lint-$RUFF_VERSION-$MYPY_VERSION"
TYPESCRIPT="$CACHE/typescript-$TYPESCRIPT_VERSION"
SERVICE_BUS="$CACHE/servicebus-$AZURE_SERVICEBUS_VERSION"
COSMOS="$CACHE/cosmos-$AZURE_COSMOS_VERSION-python-${RUNTIMES[python]}"
TSQL_PARSERS="$CACHE/tsql-parsers-$(cksum <<<"${TSQL_PACKAGES[*]}" | cut -d ' ' -f 1)"
ARTEMIS_JARS="$CACHE/artemis-$ARTEMIS_VERSION"
RABBITMQ="$CACHE/rabbitmq-$RABBITMQ_VERSION"
PIKA="$CACHE/pika-$PIKA_VERSION"
REGISTRY="$CACHE/apicurio-registry-$APICURIO_VERSION"
AVRO_PLUGINS="$CACHE/apicurio-converter-$APICURIO_VERSION"
AVRO_CLIENT="$CACHE/confluent-kafka-$CONFLUENT_KAFKA_VERSION"
CONNECT_CLIENT="$CACHE/kafka-connect-py-$KAFKA_CONNECT_PY_VERSION"
SNIPPETS_SPRING="$CACHE/snippets-spring-$(cksum <<<"${SPRING_PACKAGES[*]}" | cut -d ' ' -f 1)"
SNIPPETS_NODE="$CACHE/snippets-node-$NODE_PG_VERSION"
SNIPPETS_PYTHON="$CACHE/snippets-python-$(cksum <<<"${DJANGO_PACKAGES[*]}" | cut -d ' ' -f 1)"
LIBRARIES_EVENTUATE="$CACHE/libraries-eventuate-$(cksum <<<"${EVENTUATE_PACKAGES[*]}" | cut -d ' ' -f 1)"
LIBRARIES_PYTHON="$CACHE/libraries-python-$(cksum <<<"${DJANGO_OUTBOX_PACKAGES[*]}" | cut -d ' ' -f 1)"
NEXTEST="$CACHE/nextest-$NEXTEST_VERSION"
DENY="$CACHE/deny-$DENY_VERSION"
HELM="$CACHE/helm-$HELM_VERSION"
KUSTOMIZE="$CACHE/kustomize-$KUSTOMIZE_VERSION"
ACTIONLINT="$CACHE/actionlint-$ACTIONLINT_VERSION"
# The launchers of programs that are unpacked from the distribution's packages.
TOOLS="$CACHE/tools"
if [[ $EUID = 0 ]]; then
  POSTGRES_HOME=/var/cache/outboxd
  AS_POSTGRES=(setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups)
else
  POSTGRES_HOME="$CACHE"
  AS_POSTGRES=()
fi
REPACK="$POSTGRES_HOME/repack"
DECODERBUFS="$POSTGRES_HOME/decoderbufs"
PATRONI="$POSTGRES_HOME/patroni-$PATRONI_VERSION"

# These folders exist only if dev/install has fetched the runtime, which it may do after this.
for runtime in "${!RUNTIMES[@]}"; do
  runtime="$CACHE/$runtime-${RUNTIMES[$runtime]}/bin"
  [[ ":$PATH:" = *":$runtime:"* ]] || PATH="$runtime:$PATH"
done
unset runtime

# is_lean: whether to tune the servers for many short tests, as dev/it does. Benchmarks and demos do not.
is_lean() { [[ -n "${OUTBOXD_TEST_LEAN_SERVERS:-}" ]]; }

LEAN_JAVA=()
if is_lean; then LEAN_JAVA=(-XX:+UseTransparentHugePages -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote); fi

is_x86_64() { [[ "$(uname -m)" = x86_64 ]]; }

ALL_POSTGRES=(14 15 16 17 18)
# Maven Central has no build of 19 for arm64.
if is_x86_64; then ALL_POSTGRES+=(19); fi

# postgres_package MAJOR: its line in dev/servers/postgres-packages.
postgres_package() {
  grep "^$1 $(uname -m) " "$DEV/servers/postgres-packages" ||
    die "PostgreSQL '$1' is not available for $(uname -m); supported versions: 14 to 18 on x86-64 and arm64, and 19 on x86-64"
}

# postgres_release MAJOR: the full version for a major one, pinned so that runs repeat.
postgres_release() { postgres_package "$1" | cut -d ' ' -f 3; }

# mysql_home 8.0|8.4|9|mariadb: the folder of that server. dev/servers/mysql-packages pins MySQL's releases.
mysql_home() {
  case "$1" in
    8.0) echo "$CACHE/mysql-8.0.33" ;;
    8.4) echo "$CACHE/mysql-8.4.2" ;;
    9) echo "$CACHE/mysql-9.6.0" ;;
    mariadb) echo "$CACHE/mariadb" ;;
    *) die "unsupported MySQL version '$1'; supported versions: 8.0 8.4 9 mariadb" ;;
  esac
}

# older_kafka_home 2.8|3.9: the folder of that broker's jars.
older_kafka_home() {
  case "$1" in
    2.8) echo "$CACHE/kafka-2.8.2" ;;
    3.9) echo "$CACHE/kafka-3.9.1" ;;
    *) die "unsupported Kafka version '$1'; besides the default, $KAFKA_VERSION, there are: ${OLDER_KAFKA[*]}" ;;
  esac
}

die() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# commit: which one these sources are of; nothing where git does not know it.
commit() { git -C "$DEV/.." rev-parse --short=12 HEAD 2>/dev/null || true; }

say() { echo "${0##*/}: $*" >&2; }

# kafka_classes broker|tools: the option that loads their classes from an archive, if this Java has made one.
kafka_classes() {
  local archive
  archive="$KAFKA_HEAD_START/$1-$(java_build)"
  [[ ! -e "$archive" ]] || echo "-XX:SharedArchiveFile=$archive"
}

# The major version of the compiler's LLVM. Coverage data can be read only by tools of that version.
llvm_version() { rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p'; }

# llvm_tool NAME: prints the path of the tool, from rustup's llvm-tools or from Debian.
llvm_tool() { command -v "$(rustc --print target-libdir)/../bin/$1" || command -v "$1-$(llvm_version)"; }

java_build() { stat -Lc %Y-%s "$(command -v java)"; }

# use_required_go GO_MOD: puts the Go of that file first in the PATH. Go switches by itself only since 1.21, and
# Debian 12 has 1.19.
use_required_go() {
  local version toolchain
  version="$(sed -n 's/^go //p' "$1")"
  [[ "$(go env GOVERSION)" != "go$version" ]] || return 0
  toolchain="golang.org/toolchain@v0.0.1-go$version.linux-$(go env GOARCH)"
  (cd / && go mod download "$toolchain") || die "Go could not download $toolchain"
  GOROOT="$(go env GOMODCACHE)/$toolchain"
  chmod -R +x "$GOROOT/bin" "$GOROOT/pkg/tool"
  export GOROOT PATH="$GOROOT/bin:$PATH"
}

# test_binary: prints the full path of OUTBOXD_TEST_BINARY, or else builds outboxd and prints its path.
test_binary() (
  cd "$DEV/.." || exit
  if [[ -z "${OUTBOXD_TEST_BINARY:-}" ]]; then
    "$DEV/install" build >&2 && cargo build --features failpoints --bin outboxd || exit
  fi
  realpath -e "${OUTBOXD_TEST_BINARY:-${CARGO_TARGET_DIR:-target}/debug/outboxd}"
)

# run_live_tests ENVIRONMENT MODULE: runs a module of tests/checks/live with that Python environment, on the test_binary.
run_live_tests() {
  local binary
  binary="$(test_binary)" || exit
  cd "$DEV/.." || exit
  OUTBOXD_TEST_BINARY="$binary" PYTHONDONTWRITEBYTECODE=1 exec "$1/bin/python" "tests/checks/live/$2.py"
}

# run_python_module ENVIRONMENT MODULE ARGUMENT...: replaces the shell, like `exec python -m`. By default, Python would
# spend a quarter of a short run looking for garbage among its modules, during the imports and at exit.
run_python_module() {
  exec "$1/bin/python" -c 'import atexit, gc, runpy, sys
gc.set_threshold(100_000)
atexit.register(gc.freeze)
runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)' "${@:2}"
}

# As MALLOC_CONF, this has rustc's allocator use huge pages, which saves about a tenth of its time.
HUGE_PAGES_FOR_RUSTC=thp:always,metadata_thp:always

# avoid_incremental_first_build: exports CARGO_INCREMENTAL=0 while there is no incremental state, which makes
# this crate's first build half as long again. Other Cargo commands create it, and from then on it is used.
avoid_incremental_first_build() {
  if [[ -z "$(ls "${CARGO_TARGET_DIR:-$DEV/../target}/debug/incremental" 2>/dev/null)" ]]; then
    export CARGO_INCREMENTAL="${CARGO_INCREMENTAL:-0}"
  fi
}

# install_during "PART..." COMMAND...: downloads those parts while the command compiles. Debian packages come
# first, because the compiler needs some, and sudo may ask for a password.
install_during() {
  local parts download status=0
  read -ra parts <<<"$1"
  "$DEV/install" --packages-only "${parts[@]}" || return
  # A background command would otherwise ignore Ctrl-C.
  env --default-signal=INT "$DEV/install" "${parts[@]}" &
  download=$!
  MALLOC_CONF="$HUGE_PAGES_FOR_RUSTC" "${@:2}" || status=$?
  wait "$download" && return "$status"
}

# help: prints the header comment of the running script.
# It succeeds even if its reader has left, because the script would otherwise go on.
help() { sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$0" || true; }

free_port() { "$DEV/servers/free-port"; }

# make_certs DIR: an authority, certificates of localhost and of a client signed by it, and a foreign
# authority.
make_certs() {
  mkdir -p "$1"
  cd "$1" || exit
  cat >openssl.cnf <<CNF
[req]
distinguished_name = name
[name]
[authority]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
[server]
basicConstraints = critical, CA:FALSE
extendedKeyUsage = serverAuth
subjectAltName = DNS:localhost, IP:127.0.0.1, IP:::1
[client]
basicConstraints = critical, CA:FALSE
extendedKeyUsage = clientAuth
CNF
  new_cert authority "/CN=outboxd test authority" ca
  new_cert authority "/CN=another authority" other-ca
  new_cert server "/CN=localhost" server -CA ca.pem -CAkey ca.key
  new_cert client "/CN=client" client -CA ca.pem -CAkey ca.key
  rm openssl.cnf ca.key other-ca.key
  chmod 600 server.key
  cd - >/dev/null || exit
}

# new_cert SECTION SUBJECT NAME [openssl options]: NAME.key and NAME.pem.
new_cert() {
  openssl req -x509 -config openssl.cnf -extensions "$1" -subj "$2" -days 3650 \
    -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout "$3.key" -out "$3.pem" \
    "${@:4}" 2>/dev/null
}

# may_retry_start LOG: whether a new server failed only because another program took its port between
# free_port and the start. True at most twice. This is the only failure that a test run retries.
may_retry_start() {
  grep -q 'Address already in use' "$1" && ((++START_RETRIES <= 2)) &&
    say "the port is in use; retrying on another port"
}
START_RETRIES=0

# runs PID TEXT: whether the process lives and its command line holds TEXT, so that a process that
# got an old id by chance is never taken for ours.
runs() { tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline" | grep -qF -- "$2"; }

# await SECONDS COMMAND...: repeats the command until it succeeds; fails after that time.
await() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < end)) || return 1
    sleep 0.1
  done
}
