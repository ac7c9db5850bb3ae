#!/usr/bin/env bash
# Installs each package of `cargo xtask dist` in a clean environment, starts `evermind dev`, and acquires a lock.
#
# Usage: deploy/packages/smoke.sh DIRECTORY [CHECK...]
#
# Needs root on x86_64, Debian's mirror, and these Debian packages: binutils buildah iproute2 lintian
# mmdebstrap npm python3-venv qemu-user-static. The check `aarch64` needs Linux 6.7, for a private binfmt_misc.
# shellcheck disable=SC2016,SC2317 # Inner shells expand variables. Functions are called by name.
set -euo pipefail

readonly CHECKS=(checksums docs archive aarch64 wheel npm deb rpm image)
readonly WHEEL_MS_MAX=15000
SELF=$(realpath "${BASH_SOURCE[0]}")

# first_lock COMMAND...: COMMAND runs `evermind`. The end of the check's PID namespace stops the cluster.
first_lock() {
    local ready key
    read -r -t 120 ready < <("$@" dev --json "${DEV_FLAGS[@]}")
    key=$(sed -E 's/.*"apiKey":"([^"]+)".*/\1/' <<<"$ready")
    "$@" lock acquire smoke --api-key "$key" --url "http://${HOST:-127.0.0.1}:7601" --json |
        grep '"acquired":true'
}

# unpack ARCH: a root directory with only the archive's files. Not even a C library is there. The type DYN
# means that the binary loads at a random address.
unpack() {
    mkdir -p root/{dev,proc,tmp}
    tar -xzf "$PACKAGES"/evermind-*-"$1"-unknown-linux-musl.tar.gz -C root --strip-components=1
    readelf --file-header root/evermind | grep 'Type: *DYN'
    mount --rbind /dev root/dev
    mount --rbind /proc root/proc
}

# A minimal Debian in `root`, with the packages in /mnt.
debian() {
    cp -a "$WORK/debian" root
    mount --rbind /dev root/dev
    mount --rbind /proc root/proc
    mount --bind "$PACKAGES" root/mnt
}

# Checks the files of the .deb or the .rpm, and runs the server as the user that the package created.
installed() {
    ls root/etc/evermind root/usr/lib/systemd/system/evermind.service root/usr/share/zsh/*/_evermind \
        root/usr/share/man/man1/evermind-serve.1.gz root/usr/share/fish/vendor_completions.d/evermind.fish
    bash -c '. root/usr/share/bash-completion/completions/evermind && complete -p evermind'
    first_lock chroot --userspec=evermind:evermind root evermind
}

check_checksums() {
    cd "$PACKAGES"
    sha256sum --check --strict SHA256SUMS
    diff <(cut -c67- SHA256SUMS | sort) <(find . -type f ! -name SHA256SUMS -printf '%P\n' | sort)
}

check_docs() {
    tar -xzf "$PACKAGES"/evermind-docs-*.tar.gz --strip-components=1
    ls index.html docs/README.html searchindex*.js
}

check_archive() {
    unpack x86_64
    first_lock chroot root /evermind
}

# `dev` starts its nodes from the same binary, so the kernel has to pass each one to qemu.
check_aarch64() {
    unpack aarch64
    mkdir binfmt
    first_lock unshare --map-root-user --mount sh -c 'mount -t binfmt_misc none binfmt &&
        cat /usr/lib/binfmt.d/qemu-aarch64.conf >binfmt/register && exec chroot root /evermind "$@"' sh
}

check_wheel() {
    python3 -m venv venv
    local start=${EPOCHREALTIME/./}
    venv/bin/pip install --quiet --disable-pip-version-check --no-index --find-links "$PACKAGES" evermind-server
    first_lock venv/bin/evermind
    local took_ms=$(((${EPOCHREALTIME/./} - start) / 1000))
    echo "$took_ms ms from the wheel to the first lock" | tee note
    ((took_ms < WHEEL_MS_MAX))
    venv/bin/python -m evermind_server --version
}

check_npm() {
    echo '{"private":true}' >package.json
    local install=(npm install --offline --no-audit --no-fund "$PACKAGES"/evermind-{sh-sdk-,}[0-9]*.tgz)
    "${install[@]}"
    npx --offline evermind keys create --help | grep -- --licenceKey
    "${install[@]}" "$PACKAGES"/evermind-sh-server-linux-x64-*.tgz
    npm ls --all | grep -A3 ' evermind@' | grep 'server-linux-x64@.* deduped'
    first_lock npx --offline evermind
}

check_deb() {
    lintian --allow-root --fail-on error,warning "$PACKAGES"/*.deb
    debian
    chroot root sh -c 'dpkg --install /mnt/evermind_*_amd64.deb'
    installed
    chroot root dpkg --purge evermind
    [[ ! -e root/usr/bin/evermind ]]
}

# Debian's rpm, whose database is empty: it cannot know that useradd and the shell are installed.
check_rpm() {
    debian
    chroot root sh -c 'rpm --install --force-debian --nodeps /mnt/evermind-*.x86_64.rpm'
    installed
    chroot root rpm --erase --force-debian evermind
    [[ ! -e root/usr/bin/evermind ]]
}

check_image() {
    local buildah=(buildah --storage-driver vfs --root "$PWD/storage" --runroot "$PWD/run") container root
    container=$("${buildah[@]}" from --quiet "oci-archive:$(echo "$PACKAGES"/evermind-*.oci.tar)")
    root=$("${buildah[@]}" mount "$container")
    [[ $(find "$root" -type f -executable -printf %P) == usr/local/bin/evermind ]]
    [[ $(stat -c %u:%a "$root/var/lib/evermind") == 10001:700 ]]
    [[ $("${buildah[@]}" inspect --format '{{.OCIv1.Config.User}}' "$container") == 10001:10001 ]]
    # A published port does not reach the container's loopback address.
    HOST=192.0.2.1 DEV_FLAGS=(--host 0.0.0.0)
    ip address add "$HOST" dev lo
    first_lock "${buildah[@]}" run --isolation chroot "$container" evermind
}

if [[ ${1:-} == --inside ]]; then
    ip link set lo up
    # The private /tmp would hide packages that are below it.
    mount --bind --mkdir "$PACKAGES" "$WORK/packages"
    PACKAGES=$WORK/packages
    mount -t tmpfs -o mode=1777 none /tmp
    DEV_FLAGS=()
    "check_$2"
    exit
fi

PACKAGES=$(realpath "${1:?usage: smoke.sh DIRECTORY [CHECK...]}")
checks=("${@:2}")
((${#checks[@]})) || checks=("${CHECKS[@]}")
WORK=$(mktemp -d /var/tmp/evermind-smoke.XXXXXX)
trap 'rm -rf --one-file-system "$WORK"' EXIT
chmod 0755 "$WORK"
if [[ " ${checks[*]} " =~ \ (deb|rpm)\  ]]; then
    mmdebstrap --quiet --variant=essential --include=passwd,rpm bookworm "$WORK/debian"
fi

status=0
for check in "${checks[@]}"; do
    home=$WORK/check-$check
    mkdir "$home"
    if env --ignore-environment --chdir "$home" HOME="$home" PATH="$PATH" PACKAGES="$PACKAGES" WORK="$WORK" \
        timeout --signal=KILL 900 unshare --net --pid --kill-child --mount-proc "$SELF" --inside "$check" \
        </dev/null >"$home/log" 2>&1; then
        echo "passed  $check  $(cat "$home/note" 2>/dev/null || true)"
    else
        cat "$home/log" >&2
        echo "FAILED  $check"
        status=1
    fi
done
exit "$status"
