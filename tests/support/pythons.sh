#!/bin/sh
# Runs `make sample` on the newest Python, or with the lowest versions of the libraries. Usage: pythons.sh newest|lowest
# Each environment stays in the cache, under the hash of its Python and its versions.
set -eu
cd "$(dirname "$0")/../.."
export MAKEFLAGS=--no-print-directory # the calling make does not share its jobs with a script
cache=$HOME/.cache/quorumquake
newest=3.14
mkdir -p "$cache"
exec 9>"$cache/python-$1.lock"
flock 9

if [ "$1" = lowest ]; then
    python=${PYTHON:-python3} lock=requirements/lowest.txt
    export PYTEST_ADDOPTS='-W ignore::DeprecationWarning' # old libraries warn about their own use of newer ones
else
    python=python$newest lock=requirements/pinned.txt
    "$python" -c 'import ensurepip' 2>/dev/null || python=$cache/python-$newest/bin/python
    if ! "$python" -c 'import ensurepip' 2>/dev/null; then
        if ! command -v micromamba >/dev/null; then
            echo "skipped: install Python $newest, or micromamba"
            [ -z "${QUORUMQUAKE_SKIP_NOTHING:-}" ]
            exit
        fi
        rm -rf "$cache/python-$newest"
        micromamba create --quiet --yes --prefix "$cache/python-$newest" --channel conda-forge "python=$newest"
    fi
fi

inputs=$({ "$python" -c 'import sys; print(sys.version, sys.base_prefix)' && cat $lock; } | sha256sum | cut -c 1-12)
venv=$cache/venv-$inputs
[ "$(cat "$venv/checkout" 2>/dev/null)" = "$PWD" ] || rm -f "$venv/.ready" # it has another checkout installed
make setup VENV="$venv" PYTHON="$python" LOCK=$lock
echo "$PWD" >"$venv/checkout"
make sample VENV="$venv" PYTHON="$python" LOCK=$lock
