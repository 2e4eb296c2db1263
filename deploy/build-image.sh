#!/usr/bin/env bash
# Builds the container image from scratch: a static binary, certificate roots and an empty data directory.
#   deploy/build-image.sh [IMAGE [BINARY ARCH]]      default carillon:dev, of a fresh build
set -euo pipefail
cd "$(dirname "$0")/.."
image=${1:-carillon:dev}
[ $# -gt 1 ] || make build
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/data"
cp "${2:-bin/carillon}" "$context/carillon"
go run ./deploy/roots >"$context/ca-certificates.crt"
cp deploy/Dockerfile "$context/Dockerfile"
DOCKER_BUILDKIT=0 docker build --quiet ${3:+--platform "linux/$3"} --tag "$image" "$context"
