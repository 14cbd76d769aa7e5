#!/usr/bin/env bash
# Runs init, node, invite, node --join and remove on three machines, as a user who is not root.
# usage, in an empty directory: unshare -Urnmpf --mount-proc bash four-commands.sh PROGRAM
# All processes end with this one, which is the first of its namespace.
set -euo pipefail
program=$1
PATH=$PATH:/usr/sbin:/sbin
unset XDG_STATE_HOME STATE_DIRECTORY

mount -t tmpfs none /run
ip link add switch type bridge
ip link set switch up
number=0
for machine in first second third; do
    number=$((number + 1))
    mkdir -m 700 "$machine"
    ip netns add "$machine"
    ip link add "to-$machine" type veth peer name eth0 netns "$machine"
    ip link set "to-$machine" master switch up
    ip -n "$machine" address add "10.0.0.$number/24" dev eth0
    ip -n "$machine" link set eth0 up
    ip -n "$machine" link set lo up
done
echo 'the network is up'

# Runs the program on a machine that has this name, as user 1000.
on() {
    # shellcheck disable=SC2016 # The inner shell expands them.
    HOME=$PWD/$1 XDG_RUNTIME_DIR=$PWD/$1 nsenter "--net=/run/netns/$1" unshare --uts \
        sh -c 'hostname "$0" && exec unshare --map-user=1000 --map-group=1000 "$@"' "$1" "$program" "${@:2}"
}

wait_until() {
    for _ in $(seq 300); do
        if "$@"; then return; fi
        sleep 0.2
    done
    echo "not so: $*" >&2
    tail -n 20 ./*.log >&2
    return 1
}

has_members() { [ "$(on "$1" members --status alive | grep -c 'first\|second\|third')" = "$2" ]; }

on first init orders
on first node >first.log 2>&1 &
wait_until grep -q '^ready' first.log
on second node --join "$(on first invite)" >second.log 2>&1 &
# As a mail has it: wrapped, and with other lines around it.
printf '\n%s\nRegards\n' "$(on first invite | fold -w 72)" >invitation
on third node --join - <invitation >third.log 2>&1 &
wait_until grep -q '^ready' third.log
wait_until has_members third 3
wait_until has_members first 3
grep -q 'listening on udp://0.0.0.0:7946' third.log

on first remove second
wait_until has_members third 2
on first broadcast 'after the removal'
wait_until grep -q 'after the removal' third.log
if grep -q 'after the removal' second.log; then exit 1; fi
[ "$(stat -c %a third/.local/state/rumormill)" = 700 ]
