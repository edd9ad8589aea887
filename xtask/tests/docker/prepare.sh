#!/usr/bin/env bash
# prepare.sh PACKAGES: fills a directory of the cache with everything that the engine would download, and prints its path.
#   engine/         Docker from Debian 13, whose Compose is new enough for the example
#   mirror/         an apt repository with PACKAGES and mmdebstrap, which mirror.sources names
#   base.tar        the stand-in for Rust's image: Debian 12, this machine's Rust, the crates and the mirror
#   python/         a virtual environment for the Testcontainers example
set -euo pipefail
packages=$1
script=$(realpath "$0")
cd "$(dirname "$script")/../../.."
requirements=examples/testcontainers/requirements.txt
parent=${QUORATE_CACHE:-$HOME/.cache/quorate}/docker
# The workspace's own entries in the lock file have no checksum, and need no download.
key=$({ echo "$packages" && rustc --version && grep ^checksum Cargo.lock && cat "$script" $requirements; } | sha256sum)
out=$parent/${key:0:12}
echo "$out"
[ ! -f "$out/complete" ] || exit 0
exec >&2
rm -rf "$parent"
mkdir -p "$out/mirror"

extract() { mmdebstrap --quiet --variant=extract --mode=chrootless --skip=check/chrootless "$@"; }

extract --include=docker.io,docker-cli,docker-buildx,docker-compose,iptables,procps,dash trixie "$out/engine"

extract --include="$packages,mmdebstrap" --extract-hook="cp \"\$1\"/var/cache/apt/archives/*.deb '$out/mirror'" bookworm /dev/null
for package in "$out"/mirror/*.deb; do
    # apt escapes the colon of an epoch in a file's name, and would unescape it in the repository.
    name=$(dpkg-deb --field "$package" Package).deb
    mv "$package" "$out/mirror/$name"
    dpkg-deb --field "$out/mirror/$name"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -c %s "$out/mirror/$name")" \
        "$(sha256sum <"$out/mirror/$name" | cut -d' ' -f1)"
done >"$out/mirror/Packages"
sources() { printf 'Types: deb\nURIs: copy://%s\nSuites: ./\nTrusted: yes\n' "$1"; }
sources "$out/mirror" >"$out/mirror.sources"

base=$out/base
mmdebstrap --quiet --variant=apt --include=gcc,libc6-dev bookworm "$base"
cp -r "$out/mirror" "$base/mirror"
rm "$base/etc/apt/sources.list"
sources /mirror >"$base/etc/apt/sources.list.d/debian.sources"
rust=$(rustc --print sysroot)
mkdir -p "$base"/usr/local/{cargo,lib/rustlib}
cp "$rust"/bin/{cargo,rustc} "$base/usr/local/bin"
cp -a "$rust"/lib/lib* "$base/usr/local/lib"
cp -a "$rust/lib/rustlib/$(rustc --print host-tuple)" "$base/usr/local/lib/rustlib"
cargo vendor --locked --quiet "$base/vendor"
printf '[source.crates-io]\nreplace-with = "vendor"\n[source.vendor]\ndirectory = "/vendor"\n' >"$base/usr/local/cargo/config.toml"
tar --numeric-owner -cf "$out/base.tar" -C "$base" .
rm -r "$base"

python3 -m venv "$out/python"
"$out/python/bin/pip" install --quiet --requirement $requirements
touch "$out/complete"
