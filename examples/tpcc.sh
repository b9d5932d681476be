#!/bin/sh
# TPC-C with one warehouse as the program of a run. It needs go-tpc (https://github.com/pingcap/go-tpc) in PATH, or
# its path in GO_TPC.
#
#   quorumquake run bank --cluster docker --tidb 1 --nemesis partition,kill --prepare 'sh examples/tpcc.sh prepare' \
#       --load 'sh examples/tpcc.sh run' --verify 'sh examples/tpcc.sh check'
set -u
: "${QUORUMQUAKE_TIDB:?is empty: add --tidb 1}"

tpcc() {
    "${GO_TPC:-go-tpc}" tpcc --warehouses 1 --db tpcc --targets "$QUORUMQUAKE_TIDB" "$@"
}

case "${1:-}" in
prepare)
    tpcc prepare --threads 2 --no-check # --verify follows
    ;;
run)
    # Without --ignore-error, a thread ends at its first error, and a fault causes one.
    tpcc run --threads 2 --ignore-error
    ;;
check)
    # go-tpc ends with 0 even if the check fails, so its output decides. Condition 11 holds only before the load, so
    # there is no --check-all.
    output=$(tpcc check --threads 1 2>&1)
    code=$?
    printf '%s\n' "$output"
    case "$output" in
    *"at condition "*" failed "*" in warehouse "*) exit 1 ;; # a condition does not hold
    *failed* | *Failed*) exit 125 ;;                          # a query failed, which says nothing about the data
    *"begin to check"*Finished*) exit "$code" ;;
    esac
    exit $((code > 125 ? code : 125))
    ;;
*)
    echo "usage: $0 prepare|run|check" >&2
    exit 125
    ;;
esac
