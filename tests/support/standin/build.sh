#!/bin/sh
# Builds the stand-in into a directory: PD (real, from the Go module proxy) and the store (main.go and its modules).
# Usage: build.sh [DIRECTORY]; the default is $QUORUMQUAKE_STANDIN, else ~/.cache/quorumquake/standin.
# Does nothing where the directory holds what these sources build to. Cold, it takes some minutes.
set -eu
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
out=${1:-${QUORUMQUAKE_STANDIN:-$HOME/.cache/quorumquake/standin}}
mkdir -p "$out"
out=$(CDPATH='' cd -- "$out" && pwd)
exec 9>"$out/lock"
flock 9

cd "$here"
sources=$(cat build.sh pd/*.go pd/go.mod pd/go.sum store/*.go store/*/*.go store/go.mod store/go.sum | sha256sum)
if [ -x "$out/pd-server" ] && [ -x "$out/tikv-server" ] && [ "$(cat "$out/sources" 2>/dev/null)" = "$sources" ]; then
    exit 0
fi
rm -f "$out/sources"
export GOGC=400 # the compiler is faster with more memory
export CGO_ENABLED=0 GOFLAGS='-mod=readonly -trimpath -buildvcs=false'
# PD's dashboard is another 100 modules of web pages. The overlay adds PD's own main.go to the package in pd/.
(
    cd pd
    go mod download github.com/tikv/pd
    main=$(go list -m -f '{{.Dir}}' github.com/tikv/pd)/cmd/pd-server/main.go
    printf '{"Replace": {"%s": "%s"}}\n' "$PWD/main.go" "$main" >"$out/overlay.json"
    nice -n 10 go build -tags without_dashboard -overlay "$out/overlay.json" -o "$out/pd-server" .
)
# The store's library dials without TLS. Go allows no overlay in its module cache, so the store is built with a copy.
cd store
library=github.com/ngaut/unistore
go mod download $library
rm -rf "$out/library"
cp -R --no-preserve=mode "$(go list -m -f '{{.Dir}}' $library)" "$out/library"
grep -rl --include='*.go' 'grpc.WithInsecure()' "$out/library" | while read -r file; do
    sed -i -e 's|grpc.WithInsecure()|security.Dial()|' \
        -e 's|^package .*|&; import "quorumquake.invalid/standin/store/security"|' "$file"
done
# README.md explains these corrections.
raftstore=$out/library/tikv/raftstore
cp raftstore/snapshot_data.go "$raftstore"
sed -i 's|^func (b \*snapBuilder) build(|func (b *snapBuilder) unused(|' "$raftstore/snap_builder.go"
sed -i 's|^func (s \*Snap) Apply(|func (s *Snap) unused(|' "$raftstore/snap.go"
sed -i 's|:= deleteKeysInBatch(db, keys,|:= deleteKeysInBatch(db, nil,|' "$raftstore/engine.go"
sed -i 's|if cnt >= n {|if cnt > n {|' "$raftstore/worker.go"
sed -i 's|peerState := rw.getPeerState(|if rw.pr.get(msg.RegionID) == nil { continue }; &|' "$raftstore/peer_worker.go"
sed -i 's|y.Assert(res.destroyPeerID == d.peerID())|if res.destroyPeerID != d.peerID() { return }|' "$raftstore/fsm_peer.go"
sed -i 's|if d.peer.PostApply(|d.hasReady = true; &|' "$raftstore/fsm_peer.go"
sed -i 's|iter := r.getReverseIter()|r.txn.SetReadTS(startTS); &|' "$out/library/tikv/dbreader/db_reader.go"
sed -i 's|\(Action_LockNotExistRollback, nil}\), nil|\1, err|' "$out/library/tikv/mvcc.go"
echo "module $library" >"$out/library/go.mod" # it has none
cp go.mod "$out/store.mod"
cp go.sum "$out/store.sum"
go mod edit -replace "$library=$out/library" "$out/store.mod"
# Old modules reach into Go's runtime by linkname, which the linker refuses by default now.
nice -n 10 go build -tags standin -modfile "$out/store.mod" -ldflags '-checklinkname=0 -s -w' -o "$out/tikv-server" .
rm -r "$out/library"
printf '%s\n' "$sources" >"$out/sources"
