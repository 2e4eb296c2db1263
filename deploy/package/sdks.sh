#!/usr/bin/env bash
# Builds the wheel of the Python SDK and the npm tarball of the JavaScript SDK into a folder. It needs neither pip nor npm.
#   deploy/package/sdks.sh FOLDER
set -euo pipefail
out=$(realpath "$1")
cd "$(dirname "$0")/../../client"

python3 -B python/build_backend.py "$out" >/dev/null
version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' js/package.json)
tar -C js --owner=0 --group=0 --sort=name --transform 's,^,package/,' -czf "$out/carillon-$version.tgz" \
  package.json carillon.{mjs,cjs,d.mts,d.cts} lib
