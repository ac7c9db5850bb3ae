# One image for every node. The base images are arguments, so that a mirror or a hardened base can
# replace them. The build image needs cargo and a C linker. The runtime image needs only a C library
# at least as new, and a shell (for the health check and the key generation service).
ARG BUILD_IMAGE=rust:1.95-bookworm
ARG RUNTIME_IMAGE=debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
COPY . .
# The caches keep crates and compiled dependencies between builds. The binary must be copied out,
# because the target directory is not part of the image. The sources are touched because cargo
# compares modification times: files from another clone or an unpacked archive can be older than the
# cached build, and cargo would reuse the stale binary.
RUN --mount=type=cache,id=evermind-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=evermind-target,target=/src/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && cargo build --profile dist --locked --package evermind --bin evermind \
    && install -D target/dist/evermind /out/evermind

FROM ${RUNTIME_IMAGE}
# A numeric user id lets an orchestrator verify that the user is not root. A new volume inherits the
# owner and mode of its mount point.
ARG UID=10001
RUN install --directory --owner=${UID} --group=${UID} --mode=0700 /data /keys
COPY --from=build /out/evermind /usr/local/bin/evermind
COPY --chmod=0755 deploy/keys.sh /usr/local/bin/evermind-keys
USER ${UID}:${UID}
EXPOSE 7600 7610
# Ready means that the node has a leader and has applied the entries committed before it started.
# The check detects whether the node uses TLS. For a port other than 7600, set EVERMIND_LISTEN.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 \
    CMD ["/bin/sh", "-c", "EVERMIND_LISTEN=${EVERMIND_LISTEN:-127.0.0.1:7600} exec /usr/local/bin/evermind healthcheck"]
ENTRYPOINT ["/usr/local/bin/evermind"]
CMD ["--help"]
