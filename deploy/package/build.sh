#!/usr/bin/env bash
# Builds tar.gz, deb, rpm and, where a Docker engine runs, the image into bin/dist. make dist calls it, with carillon and nFPM built.
#   deploy/package/build.sh VERSION ARCH...
set -euo pipefail
umask 022
cd "$(dirname "$0")/../.."
root=$PWD out=$PWD/bin/dist version=$1
shift

# The version of a package begins with a number, and grows: without a tag the commits are counted.
PACKAGE_VERSION=${version#v}
[[ $PACKAGE_VERSION =~ ^[0-9]+\. ]] || PACKAGE_VERSION=0.0.$(git rev-list --count HEAD 2>/dev/null || echo 0)+$version
PACKAGE_VERSION=$(sed -E 's/-(alpha|beta|rc)/~\1/; s/-/+/g' <<<"$PACKAGE_VERSION")
export PACKAGE_VERSION ARCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/carillon
rm -rf "$out"
mkdir -p "$out" "$files"/{completions,extras}
cp bin/tools/nfpm "$work"
bin/carillon man "$files/man"
gzip -9n "$files"/man/*
for shell in bash zsh fish; do bin/carillon completion $shell >"$files/completions/carillon.$shell"; done
cp README.md deploy/package/{node.env,secrets.conf,sysusers.conf,share-secrets.sh} "$files"
cp -r client/python/carillon client/js/{carillon.{mjs,cjs,d.mts,d.cts},lib} deploy/monitoring/{alerts.yaml,dashboard.json} "$files/extras"
find "$files/extras" -name __pycache__ -prune -exec rm -r {} +
deploy/package/sdks.sh "$out"
cp deploy/package/{installed,removing}.sh "$work"

for ARCH; do
  name=carillon_${PACKAGE_VERSION}_linux_$ARCH
  GOOS=linux GOARCH=$ARCH make -s build BIN="$files/carillon" VERSION="$version"
  cp deploy/carillon.service "$files"
  tar -C "$work" --owner=0 --group=0 -czf "$out/$name.tar.gz" carillon
  sed -e '1,/^\[Unit\]/{/^#/d;}' -e 's,/usr/local/bin,/usr/bin,' deploy/carillon.service >"$files/carillon.service"
  for kind in deb rpm; do (cd "$files" && ../nfpm package --config "$root/deploy/package/nfpm.yaml" --packager $kind --target "$out" >/dev/null); done
  if docker info >/dev/null 2>&1; then
    image=carillon:${version//+/-}-$ARCH
    deploy/build-image.sh "$image" "$files/carillon" "$ARCH" >/dev/null
    docker save "$image" | gzip >"$out/$name.image.tgz"
    docker rmi "$image" >/dev/null
  else
    echo "no Docker engine runs: the image for $ARCH is left out" >&2
  fi
done
cd "$out"
sha256sum carillon* | tee SHA256SUMS
