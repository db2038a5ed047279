#!/usr/bin/env bash
# Write a .deb, an .rpm and a .tar.gz of the last commit to build/package. The argument is the architecture.
# The build is reproducible: all timestamps are the commit's, and root owns all files.
set -euo pipefail
cd "$(dirname "$0")/../.."
umask 022
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH LC_ALL=C CGO_ENABLED=0

out=$PWD/build/package
arch=${1:-$(go env GOARCH)}
rm -f "$out"/*"$arch".*
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
# Build from a clone, which contains only committed files. The go command also cannot find the version in a worktree.
git clone --quiet --shared . "$tmp/source"
cd "$tmp/source"
root=$tmp/root
share=$root/usr/share
mkdir -p "$out" "$root"/{DEBIAN,usr/bin,usr/lib/runink} \
  "$share"/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d,doc/runink/examples/flights}

# Unlike the binaries from `make build`, these embed the version of the tag or commit.
compile() { go build -tags=grpcnotrace -trimpath -gcflags=all=-dwarf=false -buildvcs=true -ldflags '-s -w -buildid=' -o "$@"; }
GOARCH=$arch compile "$root/usr/bin/" ./cmd/runink
GOARCH=$arch compile "$root/usr/lib/runink/" ./cmd/runink-engine ./cmd/runink-engine-net ./cmd/runink-job ./cmd/runink-sbatch ./cmd/runink-sql ./cmd/runink-connect-*
# Keep these names out of /usr/bin, so that Slurm can be installed alongside.
tools/packages/slurm-links.sh "$root/usr/lib/runink/slurm" ..

runink=$root/usr/bin/runink
if [ "$arch" != "$(go env GOHOSTARCH)" ]; then
  runink=$tmp/runink
  compile "$runink" ./cmd/runink
fi
"$runink" man "$share/man/man1"
gzip -9n "$share"/man/man1/*
"$runink" completion bash >"$share/bash-completion/completions/runink"
"$runink" completion zsh >"$share/zsh/vendor-completions/_runink"
"$runink" completion fish >"$share/fish/vendor_completions.d/runink.fish"
cp -r examples/flights/{states.dsl,data} "$share/doc/runink/examples/flights"
cp -r examples/{prometheus,taxi} "$share/doc/runink/examples"
{
  printf 'Runink, https://github.com/runink/runink, is under the Apache License 2.0, whose text comes first.\n'
  printf 'Its programs contain parts of Go and of Go modules, whose licences follow.\n\n'
  cat LICENSE
  printf '\n== Go\n\n'
  cat "$(go env GOROOT)/LICENSE"
  go run ./tools/licences -texts
} >"$share/doc/runink/copyright"

version=$("$runink" version --client | awk '$1 == "version" {print substr($2, 2)}')
debian_version=$(tools/packages/debian-version.sh "$version")
summary='data pipelines on a laptop and on a cluster of bare machines'
description='Runink runs pipelines that are described in a readable text file. It checks rows
against contracts, keeps rejected rows with their reasons, and records where each
column came from. Steps are built in, or Go functions, which need a Go toolchain.'
cat >"$root/DEBIAN/control" <<END
Package: runink
Version: $debian_version
Architecture: $arch
Maintainer: The authors of Runink <https://github.com/runink/runink/issues>
Installed-Size: $(du -sk --apparent-size "$root/usr" | cut -f1)
Section: utils
Priority: optional
Homepage: https://github.com/runink/runink
Description: $summary
 ${description//$'\n'/$'\n' }
END
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
dpkg-deb --root-owner-group -Zgzip --build "$root" "$out/runink_${version}_$arch.deb"

# RPM orders versions with a tilde as Debian does.
go run ./tools/packages/rpm -version "$debian_version" -arch "$arch" -time "$SOURCE_DATE_EPOCH" -summary "$summary" -description "$description" \
  "$root" >"$out/runink-$version-$arch.rpm"

# The archive is unpacked into /usr/local or elsewhere, where zsh uses a different completions directory.
name=runink-$version-linux-$arch
tar -c --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" \
  --transform="s,^usr,$name,;s,vendor-completions,site-functions," -C "$root" usr | gzip -n >"$out/$name.tar.gz"
ls -l "$out"
