# The outboxd container image. Build it from the repository root with dev/release/image, or with:
#
#   docker build -f docker/Dockerfile -t outboxd .
#
# outboxd writes only to standard output and standard error, so it can run with a read-only root
# filesystem and no volume. All state is stored in the source database and in Kafka.

FROM rust:1.100-trixie AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock build.rs ./
COPY .cargo .cargo
COPY src src
COPY benches benches
# Embedded in the binary for the setup and runbook commands.
COPY sql sql
COPY docs/runbooks docs/runbooks
COPY docs/start/from-debezium.md docs/start/
# The commit reported by --version. Set by dev/release/image.
ARG OUTBOXD_COMMIT
# zlib and OpenSSL (feature vendored) are linked statically, so the binary needs only libc.
ENV LIBZ_SYS_STATIC=1
# Cache mounts stay on the build host and out of the image. Cargo detects changes by modification time,
# and changed sources can be older than the cached artifacts, so touch them to force a rebuild.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    touch src/lib.rs src/main.rs && \
    cargo build --locked --profile dist --features vendored && \
    cp target/dist/outboxd /outboxd
COPY dev/lib.sh dev/
COPY dev/release/sbom dev/release/
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/cache \
    OUTBOXD_CACHE=/cache dev/release/sbom /outboxd.cdx.json

FROM debian:trixie-slim
# Health checks and registration scripts that were written for Kafka Connect's images use curl.
RUN apt-get update -qq && apt-get install -qq --no-install-recommends curl && \
    apt-get clean && rm -rf /var/lib/apt/lists/* /var/cache/debconf/*-old /var/lib/dpkg/*-old
# Copy only the CA bundle: the ca-certificates package would pull in OpenSSL's tools.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /outboxd /usr/local/bin/
# The SBOM. Image scanners recognise it by its file extension.
COPY --from=build /outboxd.cdx.json /usr/share/sbom/
# The paths that commands and health checks use in Debezium's, Confluent's and Strimzi's images.
COPY docker/entrypoint.sh /docker-entrypoint.sh
COPY docker/entrypoint.sh /etc/confluent/docker/run
COPY docker/entrypoint.sh /opt/kafka/kafka_connect_run.sh
COPY docker/confluent-hub.sh /usr/local/bin/confluent-hub
COPY docker/healthcheck.sh /etc/confluent/docker/
# A numeric user id lets Kubernetes verify runAsNonRoot without inspecting the image.
USER 65532:65532
# The vendored OpenSSL defaults to a certificate path from its build environment.
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
# Listen on all interfaces, so that /metrics and /health are reachable from outside the container.
ENV OUTBOXD_HTTP_HOST=0.0.0.0
# 8083 is the port of worker mode.
EXPOSE 8080 8083
HEALTHCHECK --interval=5s --start-period=2m CMD ["/etc/confluent/docker/healthcheck.sh"]
# Runs every *.json and *.properties file in /etc/outboxd, or the colon-separated files in
# OUTBOXD_CONFIG. OUTBOXD_WORKER specifies the Kafka Connect worker file. Without connector files, a
# distributed worker's settings start worker mode.
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["run"]
