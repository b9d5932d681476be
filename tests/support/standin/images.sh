#!/bin/sh
# Builds the stand-in, and images of it, each with one static binary: quorumquake-standin/pd and quorumquake-standin/tikv.
# Their tag is dev, and v1 and v2 are the same binaries that report other versions. v2-mistake is v2 with a planted mistake.
# Usage: images.sh [DIRECTORY], as build.sh. An image that holds the same binary already stays; no network is needed.
set -eu
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
out=${1:-${QUORUMQUAKE_STANDIN:-$HOME/.cache/quorumquake/standin}}
if command -v go >/dev/null || [ ! -x "$out/tikv-server" ]; then
    "$here/build.sh" "$out"
fi
images=${QUORUMQUAKE_STANDIN_IMAGES:-quorumquake-standin} # another checkout on this machine takes another name
label=quorumquake.standin.binary
threads=GOMAXPROCS=1 # under a small load, a server then needs a fifth less CPU time
stale=
exec 9>"$out/lock"
flock 9

# image PROGRAM NAME: from the binary.
image() {
    binary=$(sha256sum <"$out/$1" | cut -d ' ' -f 1)
    if needed "$2" "$binary $threads"; then
        tar --create --directory "$out" --owner 0 --group 0 "$1" |
            docker import --change "ENTRYPOINT [\"/$1\"]" --change "ENV $threads" \
                --change "LABEL $label=\"$binary $threads\"" - "$2" >/dev/null
    fi
}

# variant IMAGE TAG VARIABLE...: the image with variables of the environment, which share its files.
variant() {
    name=${1%:*}:$2
    base=$(docker image ls --quiet --no-trunc "$1")
    shift 2
    if needed "$name" "$base $*"; then
        container=$(docker create "$base")
        docker commit --change "LABEL $label=\"$base $*\"" --change "ENV $*" "$container" "$name" >/dev/null
        docker rm "$container" >/dev/null
    fi
}

# needed NAME CONTENT: whether the engine lacks the image or has it with another content.
needed() {
    old=$(docker image ls --quiet --no-trunc "$1")
    if [ -n "$old" ]; then
        [ "$(docker image inspect --format "{{index .Config.Labels \"$label\"}}" "$1")" != "$2" ] || return 1
        stale="$old $stale" # variants before what they are made of
    fi
}

image pd-server "$images/pd:dev"
image tikv-server "$images/tikv:dev"
# Below 5.0, so that PD does not ask the stores for joint consensus, which they lack.
for program in pd tikv; do
    variant "$images/$program:dev" v1 STANDIN_VERSION=v4.0.15
    variant "$images/$program:dev" v2 STANDIN_VERSION=v4.0.16
    variant "$images/$program:dev" v2-mistake STANDIN_VERSION=v4.0.16 STANDIN_MISTAKE=yes # that of the store
done
for image in $stale; do
    docker image rm "$image" >/dev/null 2>&1 || true # in use: it stays, without a name
done
