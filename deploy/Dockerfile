# One image for every node. The base images are arguments, so that a mirror or a hardened base can
# take their place; the build image needs cargo and a C linker, the other one only a C library that
# is no older and a shell (for the health check, and the service that makes the keys).
ARG BUILD_IMAGE=rust:1.95-bookworm
ARG RUNTIME_IMAGE=debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
COPY . .
# The caches keep crates and compiled dependencies from one build to the next; the binary must be
# copied out, as the target directory is not part of the image. The sources are touched, as cargo
# goes by their times: those of another clone, or of an unpacked archive, can be older than the last
# build, and its binary would pass for theirs.
RUN --mount=type=cache,id=evermind-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=evermind-target,target=/src/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && cargo build --profile dist --locked --package evermind --bin evermind \
    && install -D target/dist/evermind /out/evermind

FROM ${RUNTIME_IMAGE}
# A number, not a name: an orchestrator can check that it is not root. A new volume takes over owner
# and mode of the directory that it covers.
ARG UID=10001
RUN install --directory --owner=${UID} --group=${UID} --mode=0700 /data /keys
COPY --from=build /out/evermind /usr/local/bin/evermind
COPY --chmod=0755 deploy/keys.sh /usr/local/bin/evermind-keys
USER ${UID}:${UID}
EXPOSE 7600 7610
# Ready means: knows a leader, and has applied what was committed when it started. The check finds out
# whether the node uses TLS. For another port than 7600, set EVERMIND_LISTEN.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 \
    CMD ["/bin/sh", "-c", "EVERMIND_LISTEN=${EVERMIND_LISTEN:-127.0.0.1:7600} exec /usr/local/bin/evermind healthcheck"]
ENTRYPOINT ["/usr/local/bin/evermind"]
CMD ["--help"]
