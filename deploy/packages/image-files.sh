#!/bin/sh
# Usage: image-files.sh BINARY DIRECTORY. Collects the files that deploy/Dockerfile copies into the image.
set -eu
umask 022

install -D "$1" "$2/root/usr/local/bin/evermind"
install -d "$2/root/etc/ssl/certs" "$2/root/home" "$2/root/var/lib"
install -d -m 1777 "$2/root/tmp"
install -d -m 0700 "$2/user/evermind"
# For backups to S3. This machine's own bundle could include private CAs.
awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$2/root/etc/ssl/certs/ca-certificates.crt"
