#!/bin/sh
# Injects a fault into the pod at an address: --fault-exec 'sh pod-fault.sh {action} {host}'
# The pod needs the patch signals.yaml.
set -eu
action=$1
host=$2

# A server is known by the IP address of its pod, and a node by a name such as broker-0.broker-nodes.
case $host in
*:* | [0-9]*.[0-9]*.[0-9]*.[0-9]*) pod=$(kubectl get pods --field-selector "status.podIP=$host,status.phase=Running" -o name) ;;
*) pod=pod/${host%%.*} ;;
esac
[ -n "$pod" ] || { echo "no pod of this namespace has the address $host" >&2; exit 1; }

# signal sends a signal to the processes of the pod's other containers.  Process 1 belongs to Kubernetes.
signal() {
    kubectl exec "$pod" -c signals -- sh -c '
        hit=no
        for process in /proc/[0-9]*; do
            pid=${process#/proc/}
            if [ "$pid" = 1 ] || [ "$process/root" -ef / ]; then continue; fi
            kill -s "$0" "$pid" && hit=yes
        done
        [ $hit = yes ] || { echo "no process got the signal: do the containers run as the same user?" >&2; exit 1; }' "$1"
}

case $action in
kill) signal KILL ;;
stop) signal TERM ;;
pause) signal STOP ;;
resume) signal CONT ;;
start) kubectl wait "$pod" --for condition=Ready --timeout 100s ;; # Kubernetes restarts the container by itself
restart) kubectl delete "$pod" ;;
esac
