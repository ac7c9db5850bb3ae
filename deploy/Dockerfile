# One static binary and the public CAs: no shell, no package manager, not root.
#
# `docker build -f deploy/Dockerfile .` compiles the binary. `cargo xtask dist` replaces the stage `build`
# with a directory that has the released binary. Another build image must also link statically.
ARG BUILD_IMAGE=rust:1.100-alpine

FROM ${BUILD_IMAGE} AS build
RUN apk add --no-cache build-base ca-certificates linux-headers
WORKDIR /src
COPY . .
# The caches keep crates and compiled dependencies between builds. The binary must be copied out,
# because the target directory is not part of the image. The sources are touched because cargo
# compares modification times: files from another clone or an unpacked archive can be older than the
# cached build, and cargo would reuse the stale binary.
RUN --mount=type=cache,id=evermind-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=evermind-target-musl,target=/src/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && cargo build --profile dist --locked --package evermind --bin evermind \
    && deploy/packages/image-files.sh target/dist/evermind /out

FROM scratch
COPY --from=build /out/root/ /
# A new volume inherits the owner and mode of its mount point.
COPY --from=build --chown=10001:10001 /out/user/ /etc/
COPY --from=build --chown=10001:10001 /out/user/ /home/
COPY --from=build --chown=10001:10001 /out/user/ /var/lib/
# A numeric user id lets an orchestrator verify that the user is not root.
USER 10001:10001
ENV HOME=/home/evermind PATH=/usr/local/bin
WORKDIR /home/evermind
EXPOSE 7600 7610 7800
ENTRYPOINT ["/usr/local/bin/evermind"]
CMD ["--help"]
