#!/usr/bin/env bash
# Collects the files of the image in DIR/out: the program, and the libraries of this machine that it needs.
#
#   deploy/image-files.sh PROGRAM DIR
set -euo pipefail

program=$1
out=$2/out
mkdir -p "$out/empty" "$out/root/usr/local/bin"
# For the admin socket of any user. With --read-only, podman mounts a tmpfs of root with the mode of this folder.
install -d -m 1777 "$out/root/tmp"
strip -o "$out/root/usr/local/bin/rumormill" "$program"
ldd "$program" | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory "$out/root"
