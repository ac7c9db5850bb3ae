#!/bin/sh
# Creates the cluster secret, the first API key, the admin token and a certificate authority. Existing files
# are kept. The nodes get new certificates each time, because these expire. With `show`, prints only the API
# key, or the named file.
set -eu

dir=${EVERMIND_KEYS_DIR:-/keys}

# make NAME PREFIX: creates a file with PREFIX and 256 random bits, atomically. Only its owner can read
# it.
make() {
    if [ -s "$dir/$1" ]; then
        return
    fi
    umask 377
    rm -f "$dir/.$1"
    bits=$(od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n')
    if [ ${#bits} -ne 64 ]; then
        echo "keys: /dev/urandom returned too few bytes" >&2
        exit 1
    fi
    printf '%s%s\n' "$2" "$bits" >"$dir/.$1"
    sync "$dir/.$1"
    mv "$dir/.$1" "$dir/$1"
    sync "$dir"
    echo "keys: created $dir/$1" >&2
}

case "${1:-make}" in
make)
    make secret ''
    make api-key evk_
    make admin-token ''
    umask 077
    word=sign
    if [ ! -s "$dir/tls/ca.crt" ]; then
        rm -rf "$dir/tls"
        word=init
    fi
    evermind tls "$word" --dir "$dir/tls" --node 1=n1 --node 2=n2 --node 3=n3 >&2
    ;;
show)
    name=${2:-api-key}
    case $name in
    api-key | admin-token) ;;
    ca.crt) name=tls/ca.crt ;;
    *)
        echo "usage: keys show [api-key|admin-token|ca.crt]" >&2
        exit 2
        ;;
    esac
    if [ ! -s "$dir/$name" ]; then
        echo "keys: there is no $name yet; hint: docker compose up" >&2
        exit 1
    fi
    cat "$dir/$name"
    ;;
*)
    echo "usage: keys [make | show [api-key|admin-token|ca.crt]]" >&2
    exit 2
    ;;
esac
