# Sourced by dev/install: what comes from the distribution's packages.
#
# A package is installed only if neither it nor its dependencies bring a system service. The others are
# unpacked into the cache, which needs no privileges.
# shellcheck shell=bash

# need COMMAND [PACKAGE]: prints the package if the command is missing.
need() { command -v "$1" >/dev/null || echo "${2:-$1}"; }

# need_module MODULE PACKAGE: likewise for a module of the distribution's Python.
need_module() { /usr/bin/python3 -c "import $1" 2>/dev/null || echo "$2"; }

need_compiler() {
  need gcc
  need g++
  need make
  need perl
  need pkg-config
  [[ -e /usr/include/openssl/ssl.h ]] || echo libssl-dev
  [[ -e /usr/include/zlib.h ]] || echo zlib1g-dev
}

need_download() {
  need curl
  need unzip
  [[ -e /etc/ssl/certs/ca-certificates.crt ]] || echo ca-certificates
}

need_conda() { need_download && need zstd; }

need_java() { need_conda && { has_runtime java || need trust p11-kit; }; }

need_python() { need_conda && { ! has_runtime python || python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv; }; }

# The demos and tests query the mocks and the registry with these.
need_http_client() { need curl && need jq; }

# list_missing_packages PART
list_missing_packages() {
  case "$1" in
    build) need_compiler ;;
    decoderbufs)
      list_missing_packages repack
      compgen -G '/usr/lib/*/libprotobuf-c.so.1' >/dev/null || echo libprotobuf-c1
      ;;
    [0-9]* | repack)
      need_download
      need openssl
      need xz xz-utils
      need psql postgresql-client
      need pg_recvlogical postgresql-client
      ;;
    kafka | kafka-[0-9]* | connect | converter | sqlserver | debezium-server | artemis) need_java ;;
    registry) need_java && need_python && need_http_client ;;
    mysql-*) need_conda && need openssl ;;
    pg-upgrade) need_conda ;;
    patroni) need_conda && need ps procps && need_module 'ensurepip, venv' python3-venv ;;
    mariadb) need openssl ;;
    rabbitmq) need_python && need_http_client && need openssl ;;
    cosmos) need_python && need_http_client ;;
    servicebus)
      need_http_client
      need_module 'ensurepip, venv' python3-venv
      need_module proton python3-qpid-proton
      need_module aiohttp python3-aiohttp
      need_module trustme python3-trustme
      need_module psycopg python3-psycopg
      ;;
    nextest) need_conda && need_http_client && need kcat && need ps procps ;;
    # The tests read Helm's output with PyYAML.
    helm) need_conda && need_module yaml python3-yaml ;;
    kustomize | actionlint | page) need_conda ;;
    deny) need_conda && need git ;;
    python | connect-client | kafka-client | tsql) need_python ;;
    schemas) need_python && need go golang-go ;;
    go) need go golang-go ;;
    snippets | libraries) need_java && need_python ;;
    man) need groff groff-base && need col bsdextrautils ;;
    shell) need shellcheck ;;
    kcat) need kcat ;;
    llvm) need jq && { llvm_tool llvm-cov >/dev/null || echo "llvm-$(llvm_version)"; } ;;
    network) [[ $EUID != 0 ]] || need ip iproute2 ;;
    x86_64 | aarch64) need "$1-linux-gnu-g++" "g++-${1/_/-}-linux-gnu" ;;
    buildah) need buildah && need mmdebstrap ;;
  esac
}

# install_packages PART...
install_packages() {
  local sudo=() packages part command
  mapfile -t packages < <(for part in build "$@"; do list_missing_packages "$part"; done | sort -u)
  ((${#packages[@]})) || return 0
  command -v apt-get >/dev/null || die "this is not Debian or Ubuntu; install the equivalents of: ${packages[*]}"

  command="apt-get update && apt-get install --no-install-recommends ${packages[*]}"
  if [[ $EUID != 0 ]]; then
    # On a terminal, sudo may ask for the password.
    if [[ -t 0 ]] && command -v sudo >/dev/null; then
      sudo=(sudo)
    elif sudo -n true 2>/dev/null; then
      sudo=(sudo -n)
    else
      die "some packages are missing; run this as root, then try again:"$'\n'"  $command"
    fi
  fi

  say "installing ${packages[*]}"
  {
    "${sudo[@]}" apt-get update -qq &&
      "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get -o DPkg::Lock::Timeout=300 -qq install -y --no-install-recommends "${packages[@]}" >/dev/null
  } || die "could not install the packages; as root, run: $command"
}

# The package lists are private, so that any user can update them.
APT_OPTIONS=(-o "Dir::State::Lists=$CACHE/apt/lists" -o "Dir::Cache=$CACHE/apt" -o Dir::Cache::pkgcache=packages.bin
  -o "APT::Sandbox::User=$(id -un)")
has_package_lists=''

update_package_lists() {
  [[ -z "$has_package_lists" ]] || return 0
  mkdir -p "$CACHE"/apt/{lists,archives}/partial
  apt-get "${APT_OPTIONS[@]}" update -qq || die "could not download the distribution's package lists"
  has_package_lists=yes
}

# find_packages PATTERN: prints the distribution's packages with such a name.
find_packages() { apt-cache "${APT_OPTIONS[@]}" search --names-only "^$1\$" | cut -d ' ' -f 1 | sort; }

# unpack_packages FOLDER PACKAGE...: unpacks the packages, and puts the shared libraries that they need
# and this machine lacks into FOLDER/libraries.
unpack_packages() {
  local folder="$1" libraries archive
  shift
  update_package_lists
  mapfile -t libraries < <(apt-get "${APT_OPTIONS[@]}" --simulate install --no-install-recommends "$@" |
    awk '$1 == "Inst" && $2 ~ /^lib/ && $2 !~ /^(libc6|libc-(bin|dev|l10n)|libjs-|libperl)|-perl$/ { print $2 }')
  (cd "$folder" && apt-get "${APT_OPTIONS[@]}" -qq download "$@" "${libraries[@]}") || die "apt could not download $*"
  for archive in "$folder"/*.deb; do
    dpkg-deb -x "$archive" "$folder"
    rm "$archive"
  done
  mkdir "$folder/libraries"
  # libpulse looks for its private library at an absolute path.
  find "$folder" -regex '.*/lib/[^/]*-linux-gnu/\(pulseaudio/\)?lib[^/]*\.so[^/]*' -exec mv -t "$folder/libraries" {} +
}

# write_launcher NAME WORD...: creates TOOLS/NAME, which runs this command with env.
write_launcher() {
  mkdir -p "$TOOLS"
  printf '#!/bin/bash\nexec env %s"$@"\n' "$(printf '%q ' "${@:2}")" >"$TOOLS/$1.part"
  chmod 755 "$TOOLS/$1.part"
  mv "$TOOLS/$1.part" "$TOOLS/$1"
}

fetch_prometheus() {
  local folder="$CACHE/prometheus"
  fetch_once "$folder" Prometheus unpack_prometheus
  write_launcher prometheus "$folder/usr/bin/prometheus"
  write_launcher promtool "$folder/usr/bin/promtool"
}

# From Debian 13, promtool is a package of its own.
unpack_prometheus() {
  local packages
  update_package_lists
  mapfile -t packages < <(find_packages '(prometheus|promtool)')
  unpack_packages "$1" "${packages[@]}"
}

fetch_pgbouncer() {
  local folder="$CACHE/pgbouncer"
  fetch_once "$folder" PgBouncer unpack_packages pgbouncer
  write_launcher pgbouncer "LD_LIBRARY_PATH=$folder/libraries" "$folder/usr/sbin/pgbouncer"
}

fetch_etcd() {
  local folder="$CACHE/etcd"
  fetch_once "$folder" etcd unpack_packages etcd-server
  write_launcher etcd "$folder/usr/bin/etcd"
}

fetch_haproxy() {
  local folder="$CACHE/haproxy"
  fetch_once "$folder" HAProxy unpack_packages haproxy
  write_launcher haproxy "LD_LIBRARY_PATH=$folder/libraries" "$folder/usr/sbin/haproxy"
}

# Installing man-db would enable a daily job.
fetch_man() {
  local folder="$CACHE/man"
  fetch_once "$folder" man unpack_packages man-db
  write_launcher man "LD_LIBRARY_PATH=$folder/libraries:$folder/usr/lib/man-db" \
    "$folder/usr/bin/man" --config-file "$folder/etc/manpath.config"
}

# Ubuntu has Chromium only as a snap. There, the tests use an installed browser or are skipped.
fetch_chromium() {
  local folder="$CACHE/chromium" browser
  if [[ ! -d "$folder" ]] && update_package_lists && [[ -z "$(find_packages chromium-headless-shell)" ]]; then
    if browser="$(command -v google-chrome || command -v chromium)"; then write_launcher chromium "$browser"; fi
    return
  fi
  fetch_once "$folder" Chromium unpack_packages chromium-headless-shell chromium-common fonts-dejavu-core
  echo "<fontconfig><dir>$folder/usr/share/fonts</dir><cachedir>$folder/font-cache</cachedir></fontconfig>" \
    >"$folder/fonts.conf"
  write_launcher chromium "LD_LIBRARY_PATH=$folder/libraries" "FONTCONFIG_FILE=$folder/fonts.conf" \
    "$folder/usr/lib/chromium/chromium-headless-shell"
}

unpack_mariadb() {
  unpack_packages "$1" mariadb-server mariadb-{server,client}-core
  rm -rf "${1:?}"/{bin,etc,lib}
  mv "$1"/usr/{bin,sbin,share} "$1"
  mv "$1/libraries" "$1/lib"
  rm -r "${1:?}/usr"
  ln -sf ../sbin/mariadbd "$1/bin/mysqld"
  ln -sf mariadb "$1/bin/mysql"
}

# Gives RabbitMQ and Erlang the layout of conda-forge's packages.
unpack_debian_rabbitmq() {
  local erlang
  update_package_lists
  mapfile -t erlang < <(apt-cache "${APT_OPTIONS[@]}" depends --recurse --important rabbitmq-server |
    grep -x 'erlang-[a-z0-9-]*' | grep -v -- -hipe | sort -u)
  mkdir "$1/packages" "$1/lib"
  unpack_packages "$1/packages" rabbitmq-server "${erlang[@]}"
  mv "$1"/packages/usr/lib/rabbitmq/lib/rabbitmq_server-* "$1/lib/rabbitmq"
  mv "$1/packages/usr/lib/erlang" "$1/packages/libraries" "$1/lib"
  rm -r "$1/packages"
}

# unpack_extension FOLDER NAME: a PostgreSQL extension, for the newest version that the distribution has.
unpack_extension() {
  local package
  update_package_lists
  package="$(find_packages "postgresql-1[4-8]-$2" | tail -n 1)"
  [[ -n "$package" ]] || die "the distribution has no $2 for PostgreSQL 14 to 18"
  unpack_packages "$1" "$package"
}
