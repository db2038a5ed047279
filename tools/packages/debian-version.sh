#!/usr/bin/env bash
# Print the Debian version for a semantic version. dpkg treats a hyphen as the start of the Debian revision, and
# marks a pre-release with a tilde: 1.0~rc.1 sorts before 1.0.
set -euo pipefail
version=${1:?usage: debian-version.sh VERSION}
version=${version#v}
echo "${version//-/\~}"
