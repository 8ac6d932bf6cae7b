# Images of the programs: `docker build --target gateway .`, and so `storage-node` and `ursula`.
#
# `--build-arg BINARIES=build` takes half the time, and the programs need more CPU: see `deploy/build`.
# Without a compiler, copy `bin/*` and `LICENSE*` of a release archive for the target machine into the folder `prebuilt`, and add
# `--build-arg BINARIES=prebuilt`. The three binaries alone are enough, except to push folds in JavaScript.
ARG BINARIES=deploy

# The engine for folds in JavaScript is the same on all platforms. It is built beside the programs, and again only if its sources change.
FROM --platform=$BUILDPLATFORM rust:1.100-slim-bookworm AS engine
RUN apt-get update && \
    apt-get install --yes --no-install-recommends clang lld wasi-libc libclang-rt-dev-wasm32 && \
    rm -rf /var/lib/apt/lists/*
COPY gateway/folds/javascript /src
RUN /src/build /ursula-javascript.wasm && chmod 644 /ursula-javascript.wasm

FROM rust:1.100-slim-bookworm AS sources
WORKDIR /src
COPY . .
# Keep the names of functions for backtraces.
ENV CARGO_PROFILE_RELEASE_STRIP=debuginfo

FROM sources AS deploy
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,sharing=locked \
    deploy/build /binaries
COPY --from=engine /ursula-javascript.wasm /binaries/

FROM sources AS build
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/src/target,sharing=locked \
    cargo build --release --locked --package ursula --package ursula-gateway --package ursula-storage-node && \
    mkdir /binaries && \
    cp target/release/ursula target/release/ursula-gateway target/release/ursula-storage-node /binaries
COPY --from=engine /ursula-javascript.wasm /binaries/

FROM scratch AS prebuilt
COPY prebuilt /binaries

FROM ${BINARIES} AS binaries
COPY LICENSE /binaries/

FROM debian:bookworm-slim AS base
# Object stores need certificates; another base image may have them.
RUN test -s /etc/ssl/certs/ca-certificates.crt || { \
        apt-get update && \
        apt-get install --yes --no-install-recommends ca-certificates && \
        rm -rf /var/lib/apt/lists/*; \
    }
# New volumes get the owner of these folders. USER has the numbers, because `runAsNonRoot` of Kubernetes refuses a name.
RUN groupadd --gid 4437 ursula && \
    useradd --uid 4437 --gid 4437 --no-create-home --home-dir /var/lib/ursula --shell /usr/sbin/nologin ursula && \
    install --directory --owner ursula --group ursula --mode 700 /var/lib/ursula && \
    install --directory --owner ursula --group ursula /etc/ursula
COPY compose/image/ready /usr/local/bin/ready
COPY --from=binaries /binaries/LICENSE* /usr/share/doc/ursula/
# Stops accepting work and completes requests in flight.
STOPSIGNAL SIGTERM
ENV NO_COLOR=1

FROM base AS gateway
COPY --from=binaries /binaries/ursula-gateway /usr/local/bin/
ENV URSULA_GATEWAY_LISTEN=0.0.0.0:4437 URSULA_GATEWAY_OPERATIONS_LISTEN=0.0.0.0:4436
EXPOSE 4437 4436
USER 4437:4437
HEALTHCHECK --interval=5s --timeout=3s --start-period=2m --retries=3 CMD ["ready", "4436"]
ENTRYPOINT ["ursula-gateway"]

FROM base AS storage-node
COPY --from=binaries /binaries/ursula-storage-node /usr/local/bin/
ENV URSULA_NODE_LISTEN=0.0.0.0:4438 URSULA_NODE_OPERATIONS_LISTEN=0.0.0.0:4439 URSULA_NODE_DATA_DIR=/var/lib/ursula
EXPOSE 4438 4439
VOLUME /var/lib/ursula
USER 4437:4437
HEALTHCHECK --interval=5s --timeout=3s --start-period=10m --retries=3 CMD ["ready", "4439"]
ENTRYPOINT ["ursula-storage-node"]

# The commands, and a single server: see docs/start/install.md.
FROM base AS ursula
# A pattern, because `prebuilt` may lack the engine.
COPY --from=binaries /binaries/ursula /binaries/*.wasm /usr/local/bin/
# Only for `dev`: URSULA_GATEWAY_LISTEN would also override the file of `ursula gateway --config`.
ENV URSULA_DEV_GATEWAY='{listen="0.0.0.0:4437",operations_listen="0.0.0.0:4436"}' \
    URSULA_DEV_NODE='{operations_listen="0.0.0.0:4439"}'
EXPOSE 4437
USER 4437:4437
HEALTHCHECK --interval=5s --timeout=3s --start-period=2m --retries=3 CMD ["ready", "4436"]
ENTRYPOINT ["ursula"]
CMD ["dev"]
