#!/bin/sh
# Runs one machine's container runtime and kubelet in the current directory, within new mount and cgroup namespaces.
# usage: machine.sh NAME ADDRESS CGROUP_HIERARCHY...
set -eu
name=$1 address=$2
shift 2
for directory in /run /var/lib /var/log /sys/fs/cgroup; do
    mount -t tmpfs -o mode=755 tmpfs $directory
done
for hierarchy; do
    directory=/sys/fs/cgroup/${hierarchy#name=}
    mkdir "$directory"
    case $hierarchy in name=*) hierarchy=none,$hierarchy ;; esac
    mount -t cgroup -o "$hierarchy" cgroup "$directory"
done
mount --make-rshared /
containerd --config containerd.toml &
exec kubelet --kubeconfig "$KUBECONFIG" --config kubelet.json --root-dir "$PWD/kubelet" \
    --hostname-override "$name" --node-ip "$address"
