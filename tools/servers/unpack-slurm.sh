#!/usr/bin/env bash
# unpack-slurm.sh DIR: unpack Debian 13's Slurm 24.11 into DIR, with a complete /usr to run it in.
#
# Slurm 24.11 needs a newer C library than Debian 12 has, so tests mount DIR/usr on /usr in a mount namespace. The packages
# come from the host's mirror, through a private source list and state directory. The host's apt never sees Debian 13.
set -euo pipefail
dir=$(realpath -m "$1")
work=$dir.part
rm -rf "$work"
mkdir -p "$work"/{root,lists/partial,archives/partial}
cd "$work"

mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' 'Identifier: Packages' | sed -n 1p)
if [ -z "$mirror" ]; then
  echo "this host has no Debian mirror: run 'apt-get update' first" >&2
  exit 1
fi
echo "deb [target=Packages signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list

options=(-qq -oDir::Etc::sourcelist="$work/sources.list" -oDir::Etc::sourceparts=- -oDir::State::lists="$work/lists"
  -oDir::Cache="$work" -oDir::State::status=/dev/null -oDir::State::extended_states="$work/extended_states"
  -oAPT::Sandbox::User="$(id -un)" -oDebug::NoLocking=true)
slurm=(slurmctld slurmd slurmdbd slurm-client slurm-wlm-mysql-plugin munge)
shell=(base-files bash coreutils dash diffutils findutils grep hostname jq libc-bin mawk mount procps sed util-linux)
apt-get "${options[@]}" update
apt-get "${options[@]}" install --download-only --yes --no-install-recommends "${slurm[@]}" "${shell[@]}"
for package in archives/*.deb; do
  dpkg-deb -x "$package" root
done

# With Debian 13's MariaDB client library, slurmdbd cannot use the server of Debian 12.
apt-get download -qq -oAPT::Sandbox::User="$(id -un)" libmariadb3
dpkg-deb -x libmariadb3_*.deb root

# The packages' installation scripts would create these links.
for daemon in root/usr/sbin/*-wlm; do
  ln -s "$(basename "$daemon")" "${daemon%-wlm}"
done
ln -s mawk root/usr/bin/awk

mv root "$dir"
rm -r "$work"
