#!/usr/bin/env bash
# Fail if the working tree's sdk/ or gRPC API would break a program that was written for the latest release.
# `make check-api` provides apidiff and buf. The release comes from git, and only Go modules are downloaded.
set -euo pipefail
cd "$(dirname "$0")/../.."
release=$(go run ./tools/released/newest)
if ! git cat-file -e "$release^{commit}"; then
  echo "check-api: this clone lacks release $release; run 'git fetch --unshallow'" >&2
  exit 1
fi
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# describe SOURCE OUT writes a source tree's Go declarations to OUT/sdk, and its protobuf descriptors to OUT/api.binpb.
describe() (
  mkdir "$2"
  cd "$1"
  apidiff -m -w "$2/sdk" github.com/runink/runink/sdk
  go run ./tools/protodeps "$2/build"
  cp buf.yaml "$2"
  cd "$2"
  buf build build/proto --output api.binpb
)

mkdir "$tmp/source"
git archive "$release" | tar -x -C "$tmp/source"
describe "$tmp/source" "$tmp/old"
describe . "$tmp/new"
cd "$tmp"
status=0

echo "== sdk against release $release"
# apidiff exits with status 0 even if it reports changes.
changes=$(apidiff -m -incompatible old/sdk new/sdk)
if [ -n "$changes" ]; then
  echo "$changes"
  status=1
fi

echo "== API against release $release"
# The default rules protect generated code as well as the binary and JSON encodings.
buf breaking new/api.binpb --against old/api.binpb --exclude-imports || status=1

if [ $status -ne 0 ]; then
  echo "check-api: keep the released declarations, and add new ones beside them" >&2
fi
exit $status
